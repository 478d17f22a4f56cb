/** Tells whether an answer is from the expected server. `connections/identify/pooler.ts` says why another one may answer. */

/** The session on the server that has answered through the pooler. */
export interface Answerer {
  /** The id of the session's process. */
  readonly pid: number
  readonly incarnation: string
}

/** The statement reached another server than the expected one, or the same server after a restart. */
export class ServerReplacedError extends Error {
  constructor() {
    super('another server answers behind the pooler, or the same one after a restart')
    this.name = 'ServerReplacedError'
  }
}

/**
 * Whether two incarnations (texts) name the same life of one server, from a start to the next restart. One text may
 * lack its last part, the start time of the checkpointer. A database session noted that text when its role could not
 * see this time yet. A session ends with the life of its server, so it is the same life. A primary's short answer lacks
 * that part too (`send/pooler/short-answer.ts`).
 */
export function isSameIncarnation(one: string, other: string): boolean {
  return one === other || one.startsWith(`${other}/`) || other.startsWith(`${one}/`)
}
