/** What `tidemark/next` must know of the server of Next.js. */

import type { IncomingMessage, ServerResponse } from 'node:http'
import { requirePeer } from '../../core/support/require-peer.ts'
import { setImmediate } from '../../core/time/timers.ts'
import { noteEnd } from './node-headers.ts'

/** The module in which Next.js 15 and 16 keep the kind of the present work. It is never bundled, so there is one copy. */
const WORK_UNITS = 'next/dist/server/app-render/work-unit-async-storage.external.js'

interface WorkUnits {
  readonly workUnitAsyncStorage?: { getStore(): { readonly type?: string } | undefined }
}

/** Whom the present work serves: only its request, or everybody through a cache. The Pages Router does not tell. */
export type WorkKind = 'request' | 'shared' | 'unknown'

/**
 * Returns a function that tells the kind of the present work. Next.js has no public way to ask: `headers()` would make a
 * static page dynamic. If Next.js changes its module, all work is unknown.
 */
export function workKindDetector(): () => WorkKind {
  const { workUnitAsyncStorage } = loadWorkUnits()
  return () => {
    const unit = workUnitAsyncStorage?.getStore()
    if (unit === undefined) return 'unknown'
    return unit.type === 'request' ? 'request' : 'shared'
  }
}

/**
 * In a bundle, this file's own URL may be that of the build machine, so it is the last resort. The running program is Next.js or
 * imports it, unless it is a process manager's wrapper. PM2 names the real program, and others start in its directory.
 */
function loadWorkUnits(): WorkUnits {
  for (const from of [process.argv[1], process.env.pm_exec_path, `${process.cwd()}/`]) {
    try {
      if (from) return process.getBuiltinModule('node:module').createRequire(from)(WORK_UNITS)
    } catch {
      // Next.js is not installed there.
    }
  }
  return requirePeer(WORK_UNITS, 'tidemark/next')
}

/** `flushHeaders`, the body, and a few pieces more. A longer body must feel the client's back pressure. */
const MAX_HELD_CALLS = 8

/**
 * Next.js sends every body as a stream, also that of `Response.json()`. So each POST would seem to go on writing, and
 * its client's reads would be `latest`. Two kinds of responses do not go on:
 *
 * - That of a server action. The action has returned, and only a page is rendered.
 * - One that ends in the same turn of the event loop in which it begins. Its first bytes wait for that turn to end.
 */
export function showEndOfHandler(req: IncomingMessage, res: ServerResponse): void {
  let held: (() => void)[] | undefined = []
  const release = () => {
    const calls = held ?? []
    held = undefined
    for (const call of calls) call()
  }

  const noticeEnd = () => {
    const end = res.end as (...args: unknown[]) => never
    res.end = (...args: unknown[]) => {
      noteEnd(res)
      release()
      return end.apply(res, args)
    }
  }

  const begin = () => {
    if (isAction(req, res)) noteEnd(res)
    // Once more, because compression has replaced `end` meanwhile, and calls the earlier one too late.
    noticeEnd()
    setImmediate(release)
  }

  noticeEnd()
  for (const name of ['write', 'flushHeaders'] as const) {
    const original = res[name] as (...args: unknown[]) => never
    res[name] = (...args: unknown[]) => {
      if (held?.length === MAX_HELD_CALLS) release()
      if (held === undefined) return original.apply(res, args)
      if (held.push(() => original.apply(res, args)) === 1) begin()
      return true
    }
  }
}

/** Without JavaScript, the browser posts a form to the page, and gets the page. */
function isAction({ headers }: IncomingMessage, res: ServerResponse): boolean {
  const isForm = headers['content-type']?.startsWith('multipart/form-data') === true
  return 'next-action' in headers || (isForm && String(res.getHeader('content-type')).startsWith('text/html'))
}
