// The middleware of yoga.ts and apollo.ts, for Express 4 and 5. Mount it behind express.json().
import type { RequestHandler } from 'express'
import { getOperationAST, parse } from 'graphql'
import { db } from '../common.js'

/** False for an invalid operation, which the server reports, and for a persisted query that comes without its text. */
function isQuery(operation: { query: string; operationName?: string }): boolean {
  try {
    return getOperationAST(parse(operation.query), operation.operationName)?.operation === 'query'
  } catch {
    return false
  }
}

export const queriesOnReplicas: RequestHandler = (req, res, next) => {
  if (![req.body].flat().every(isQuery)) return next()

  // The opt-in lasts until this promise settles.
  return db.withOptions({ guarantee: 'read-your-writes' }, () => {
    next()
    return new Promise(resolve => res.once('close', resolve))
  })
}
