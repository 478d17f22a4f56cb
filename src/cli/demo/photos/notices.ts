/** What the page after a write says in place of its usual verdict. The redirect to that page names the notice in its URL. */
import type { IncomingMessage } from 'node:http'
import { queryOf } from '../web/respond.ts'

export interface Notice {
  readonly headline: string
  readonly detail: string
}

const NOTICES = {
  'no-quorum': { headline: 'Your photo is saved, but not yet on a quorum', detail: 'a majority lacked it after a second' },
  'not-everywhere': { headline: 'Your photo is saved, but not yet on every server', detail: 'one lacked it after a second' },
  'not-arrived': { headline: 'The caption was not changed', detail: 'your photo had not arrived in this region' },
  'no-photo': { headline: 'There is no caption to change', detail: 'post a photo first' },
} as const satisfies Record<string, Notice>

export type NoticeName = keyof typeof NOTICES

export function withNotice(url: string, notice: NoticeName | undefined): string {
  return notice === undefined ? url : `${url}${url.includes('?') ? '&' : '?'}notice=${notice}`
}

export function noticeOf(req: IncomingMessage): Notice | undefined {
  const name = queryOf(req).get('notice') ?? ''
  return Object.hasOwn(NOTICES, name) ? NOTICES[name as NoticeName] : undefined
}
