import { errorResponse } from './encode.ts'

/** Ends a connection with a FATAL error in PostgreSQL's form. */
export class Refusal extends Error {
  /** The SQLSTATE. */
  readonly code: string
  /** The ErrorResponse for the client. */
  readonly bytes: Buffer

  /** `bytes`: a server's own ErrorResponse, which the client then gets unchanged. */
  constructor(fields: { readonly code: string; readonly message: string; readonly hint?: string | undefined }, bytes?: Buffer) {
    super(fields.message)
    this.code = fields.code
    this.bytes = bytes ?? errorResponse({ ...fields, severity: 'FATAL' })
  }
}

/** The bytes are not PostgreSQL's protocol. Nothing after them can be understood. */
export class ProtocolError extends Refusal {
  constructor(message: string, hint?: string) {
    super({ code: '08P01', message, hint })
  }
}

/** A message's header names more bytes than are allowed. The sender may still be writing them. */
export class MessageTooLongError extends ProtocolError {}
