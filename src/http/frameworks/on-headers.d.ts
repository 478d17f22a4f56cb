/** Types for the package `on-headers`, which has none. */
declare module 'on-headers' {
  import type { ServerResponse } from 'node:http'

  /** Calls `listener` once, just before the headers are sent, while they can still be changed. */
  export default function onHeaders(res: ServerResponse, listener: (this: ServerResponse) => void): void
}
