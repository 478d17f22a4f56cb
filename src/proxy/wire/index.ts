/**
 * PostgreSQL's wire protocol, versions 3.0 and 3.2. Nothing here knows a connection.
 *
 * A *message* is one whole `Buffer`, with its type and length. Every string holds one byte in each character (latin1),
 * so text in any `client_encoding` passes unchanged. `wireText` makes such a string of ordinary text.
 */
export * from './decode.ts'
export * from './encode.ts'
export * from './message-reader.ts'
export * from './refusal.ts'
export * from './startup.ts'
export * from './types.ts'
