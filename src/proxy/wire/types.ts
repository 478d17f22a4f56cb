const byte = (letter: string) => letter.charCodeAt(0)

/** The types of the messages that a client sends. */
export const FRONT = Object.freeze({
  bind: byte('B'),
  close: byte('C'),
  describe: byte('D'),
  execute: byte('E'),
  functionCall: byte('F'),
  flush: byte('H'),
  parse: byte('P'),
  query: byte('Q'),
  sync: byte('S'),
  terminate: byte('X'),
  copyDone: byte('c'),
  copyData: byte('d'),
  copyFail: byte('f'),
  password: byte('p'),
})

/** The types of the messages that a server sends. */
export const BACK = Object.freeze({
  parseComplete: byte('1'),
  bindComplete: byte('2'),
  closeComplete: byte('3'),
  notification: byte('A'),
  commandComplete: byte('C'),
  dataRow: byte('D'),
  error: byte('E'),
  copyIn: byte('G'),
  copyOut: byte('H'),
  emptyQuery: byte('I'),
  backendKey: byte('K'),
  notice: byte('N'),
  authentication: byte('R'),
  parameterStatus: byte('S'),
  rowDescription: byte('T'),
  functionResult: byte('V'),
  copyBoth: byte('W'),
  readyForQuery: byte('Z'),
  copyDone: byte('c'),
  copyData: byte('d'),
  noData: byte('n'),
  portalSuspended: byte('s'),
  parameterDescription: byte('t'),
  negotiateVersion: byte('v'),
})

/** What ReadyForQuery says of the transaction. */
export const STATUS = Object.freeze({ idle: byte('I'), inTransaction: byte('T'), failed: byte('E') })

/** The kinds of authentication messages. */
export const AUTH = Object.freeze({ ok: 0, cleartext: 3, md5: 5, sasl: 10, saslContinue: 11, saslFinal: 12 })

/** The type and the length. The length counts itself, but not the type. */
export const HEADER_BYTES = 5

export interface ErrorFields {
  readonly severity: string
  /** The SQLSTATE. */
  readonly code: string
  readonly message: string
  readonly hint?: string | undefined
}
