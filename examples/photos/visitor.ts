// Stands in for your authentication: each browser is a user of its own, with a random ID in a cookie.
import { randomUUID } from 'node:crypto'
import type { Request, RequestHandler } from 'express'

export const identifyVisitor: RequestHandler = (req, res, next) => {
  const known = /(?:^|; )visitor=([\da-f-]{36})(?:;|$)/.exec(req.headers.cookie ?? '')?.[1]
  res.locals.visitor = known ?? randomUUID()
  if (known === undefined) res.cookie('visitor', res.locals.visitor, { httpOnly: true, sameSite: 'lax' })
  next()
}

export function visitorOf(req: Request): string | undefined {
  return req.res?.locals.visitor
}
