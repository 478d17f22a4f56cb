/** Adds the token to a response of Node's HTTP servers, at the last moment, and finds out whether the handler goes on. */
import type { IncomingMessage, ServerResponse } from 'node:http'
import type { Exchange } from '../exchange.ts'
import type { HeaderReader, HeaderWriter } from '../protocol/headers.ts'
import { keepFromSharedCaches } from '../response/cache-control.ts'
import { beforeHeaders } from './before-headers.ts'

/** What Node's HTTP/1 server keeps between `writeHead` and the first byte. Not documented, so it is checked before use. */
interface UnsentHead {
  _header?: unknown
  _headerSent?: unknown
}

const ENDS = Symbol('tidemark: the handler has called end')

/** Says whether the handler has produced its whole body, although other middleware may still send the body in pieces. */
export function noteEnd(res: ServerResponse, hasEnded = true): void {
  Reflect.set(res, ENDS, hasEnded)
}

/** For a request that is not expected to write late. */
export function applyBeforeHeaders(exchange: Exchange, res: ServerResponse, headers: HeaderWriter): void {
  beforeHeaders(res, () => exchange.apply(headers, res.statusCode))
}

/**
 * For a request that may write. The handler goes on if the headers leave by `write` or `flushHeaders`, and not by `end`.
 *
 * `writeHead` does not tell which of them follows, and most `writeHead` are followed by `end`. On HTTP/1 it only
 * prepares the headers. So it gets a draft of the token, which is corrected if needed when the headers leave. Where that
 * cannot be done, as on HTTP/2, the handler goes on unless the body's length is known.
 */
export function applyWhenHeadersLeave(exchange: Exchange, res: ServerResponse, headers: HeaderWriter): void {
  const head = res as UnsentHead
  let streams: boolean | undefined
  let draft: readonly string[] | undefined

  beforeHeaders(res, () => {
    if (streams === undefined && head._headerSent === false) draft = recorded(headers, own => exchange.draft(own, res.statusCode))
    else exchange.apply(headers, res.statusCode, { streams: streams ?? !hasKnownLength(res) })
  })

  const leave = (goesOn: boolean) => {
    streams = goesOn && Reflect.get(res, ENDS) !== true
    if (draft === undefined || typeof head._header !== 'string' || head._headerSent !== false) return
    head._header = corrected(head._header, headers, draft, own => exchange.apply(own, res.statusCode, { streams }))
  }
  for (const name of ['write', 'flushHeaders', 'end'] as const) {
    const original = res[name] as (...args: unknown[]) => never
    const noticing = (...args: unknown[]) => {
      if (streams === undefined) leave(name !== 'end' && !isWholeBody(res, args))
      return original.apply(res, args)
    }
    res[name] = noticing
  }
}

/** Whether the first `write`, with these arguments, sends all that `Content-Length` announces. */
function isWholeBody(res: ServerResponse, [chunk, encoding]: readonly unknown[]): boolean {
  if (typeof chunk !== 'string' && !(chunk instanceof Uint8Array)) return false
  const bytes = Buffer.byteLength(chunk, typeof encoding === 'string' ? (encoding as BufferEncoding) : undefined)
  return bytes >= Number(res.getHeader('content-length'))
}

function hasKnownLength(res: ServerResponse): boolean {
  return res.hasHeader('content-length') || res.statusCode === 204 || (res.statusCode >= 300 && res.statusCode < 400)
}

/** Lets `apply` change the headers, and returns the lines that it has appended. */
function recorded(headers: HeaderWriter, apply: (headers: HeaderWriter) => void): readonly string[] {
  const lines: string[] = []
  const append = (name: string, value: string) => {
    lines.push(`${name}: ${value}`)
    headers.append(name, value)
  }
  apply({ ...headers, append })
  return lines
}

/** The text of a response's head, with the lines that `apply` appends in place of those of the draft. */
function corrected(
  head: string,
  { get }: HeaderReader,
  draft: readonly string[],
  apply: (headers: HeaderWriter) => void,
): string {
  const final = recorded({ get, set() {}, append() {} }, apply)
  if (final.length === draft.length && final.every((line, i) => line === draft[i])) return head

  const drafted = draft.map(line => line.toLowerCase())
  let lines = head.split('\r\n').filter(line => line !== '' && !drafted.includes(line.toLowerCase()))
  const isOf = (name: string) => (line: string) => line.toLowerCase().startsWith(`${name.toLowerCase()}: `)

  const headers: HeaderWriter = {
    get: name => textOf(lines.filter(isOf(name)).map(line => line.slice(name.length + 2))) || null,
    set(name, value) {
      lines = [...lines.filter(line => !isOf(name)(line)), `${name}: ${value}`]
    },
    append() {},
  }

  keepFromSharedCaches(headers)
  return [...lines, ...final, '', ''].join('\r\n')
}

/** Access to the headers of a request. */
export function requestHeadersOf(req: IncomingMessage): HeaderReader {
  return { get: name => textOf(req.headers[lowerCase(name)]), keys: () => Object.keys(req.headers) }
}

/** Access to the headers of a response that has not been sent yet. */
export function headersOf(res: ServerResponse): HeaderWriter {
  return {
    get: name => textOf(res.getHeader(lowerCase(name))),
    set: (name, value) => res.setHeader(name, value),
    append(name, value) {
      // `appendHeader` would push onto the application's own array, which it may use for every response.
      const present = res.getHeader(lowerCase(name))
      res.setHeader(name, present === undefined ? value : [present, value].flat().map(String))
    },
  }
}

/** The few headers that Tidemark reads. V8 finds a property much faster by a string that it has used before. */
const lowerCaseNames = new Map<string, string>()

function lowerCase(name: string): string {
  const known = lowerCaseNames.get(name)
  if (known !== undefined) return known
  const lower = name.toLowerCase()
  // Names that a client has chosen are in lower case already, so they cannot fill the map.
  if (lower !== name) lowerCaseNames.set(name, lower)
  return lower
}

function textOf(value: number | string | readonly string[] | undefined): string | null {
  return value === undefined ? null : String(value)
}
