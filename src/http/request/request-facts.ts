/** Takes from an HTTP request the facts that decide what its reads must see: see `modes/sessions/needs/request-needs.ts`. */
import type { Precaution } from '../../core/events/primary-reason.ts'
import type { RequestFacts } from '../../modes/sessions/needs/request-needs.ts'
import type { HeaderReader } from '../protocol/headers.ts'

/** The request, as a log line names it. */
export interface RequestLine {
  readonly method?: string | undefined
  readonly url?: string | undefined
}

const MAX_PATH_LENGTH = 100

/** The method and the path. The query is left out, because it may hold secrets. */
export function describeRequest({ method = 'a request', url }: RequestLine): string {
  return url === undefined ? method : `${method} ${url.split('?')[0]!.slice(0, MAX_PATH_LENGTH)}`
}

/** Whether a request with this method may write. An unknown method may. */
export function mayWrite(method: string | undefined): boolean {
  return method === undefined || !/^(GET|HEAD|OPTIONS)$/i.test(method)
}

/** Only the first type counts: GraphQL clients list event streams in the `Accept` of every query. */
export function isEventStream(mediaTypes: string | null | undefined): boolean {
  return mediaTypes != null && /^\s*text\/event-stream/i.test(mediaTypes)
}

export class HttpRequestFacts implements RequestFacts {
  /** The value of one credential: see `credentials.ts`. */
  readonly credentials: string | undefined
  mayWrite: boolean
  hasReadAhead = false
  onReadAhead: RequestFacts['onReadAhead']
  readonly #line: RequestLine
  #isOver: boolean
  #response: HeaderReader | undefined

  /** `response`: the headers that the handler has set so far. An event stream may read before they leave. */
  constructor(headers: HeaderReader, { method, url }: RequestLine, credentials: string | undefined, response?: HeaderReader) {
    this.credentials = credentials
    this.#line = { method, url }
    this.mayWrite = mayWrite(method)
    this.#isOver = isEventStream(headers.get('Accept')) || headers.get('Upgrade')?.toLowerCase() === 'websocket'
    this.#response = response
  }

  get route(): string {
    return describeRequest(this.#line)
  }

  get hasCredentials(): boolean {
    return this.credentials !== undefined
  }

  get isOver(): boolean {
    return this.#isOver || isEventStream(this.#response?.get('Content-Type'))
  }

  noteFreshRead(isRequested: boolean): void {
    if (!this.mayWrite && !isRequested) return
    this.hasReadAhead = true
    this.onReadAhead?.(isRequested)
  }

  notePosition(): void {
    this.hasReadAhead = false
  }

  /** The request runs inside another one, which has this precaution and may use its result. */
  inherit(outer: Precaution | undefined): void {
    this.mayWrite ||= outer === 'may-write'
    this.#isOver ||= outer === 'outlives-request'
  }

  /** From now on the session outlives its request. */
  end(): void {
    this.#isOver = true
    this.#response = undefined
  }
}
