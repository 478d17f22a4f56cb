/**
 * The warning for requests that wait long for a connection to the primary. Without it, a pool whose clients are never released
 * would hang silently. `holdsWrites`: commit wait is delaying writes, which keep their connections.
 */
export function describeLongWait(waitedMs: number, holdsWrites: boolean): string {
  const held = holdsWrites ? ', perhaps by writes that commit wait holds' : ''
  return `requests have waited for over ${waitedMs} ms for a connection to the primary, and are still waiting. The primary is slow, or all connections of the pool are in use${held}. To limit the wait, set connectTimeoutMs`
}
