// A model of servers with a fixed capacity. Each has a few connections, and each statement sleeps on one. A sleep needs no
// processor, so nine servers fit on a small machine.
//
// A connection runs one statement at a time, also if a client sends several at once. So sharing connections gains no capacity.
// Questions for a position do not sleep, whichever option asks them.
import { POOL, READ_TEXT, WRITE_TEXT } from '../compare/statements.mjs'

export const MODEL = Object.freeze({ connections: 4, holdMs: 25, lagMs: 50 })

/** PostgreSQL runs this condition first. A statement that sleeps after it has found its row would keep replay from that page. */
const SLEEP = `(SELECT pg_sleep(${MODEL.holdMs / 1_000})) IS NOT NULL`

export const WORKLOAD = {
  read: { name: 'scale_read', text: `${READ_TEXT} AND ${SLEEP}` },
  write: { name: 'scale_write', text: `${WRITE_TEXT} AND ${SLEEP}` },
  pool: { ...POOL, max: MODEL.connections },
}

/**
 * Counts the answers that arrived from `from` until `to`. Throws if a server gave more answers in the whole turn than the model
 * allows: then an option has escaped it, and the comparison is void.
 *
 * `answers`: `{ at, port }` for each request, with the milliseconds since the turn began. A write has no `port`.
 */
export function tally(answers, { from, to, primaryPort }) {
  const served = new Map()
  for (const { at, port = primaryPort } of answers) {
    const statements = (served.get(port) ?? 0) + 1
    served.set(port, statements)
    const most = MODEL.connections * Math.floor(at / MODEL.holdMs)
    if (statements > most)
      throw new Error(`the server on port ${port} ran ${statements} statements in ${Math.round(at)} ms; the model allows ${most}`)
  }
  const counted = answers.filter(({ at }) => at >= from && at < to)
  const reads = counted.filter(({ port }) => port !== undefined)
  return {
    requestsPerSecond: Math.round((counted.length * 1_000) / (to - from)),
    primaryReadShare: reads.filter(({ port }) => port === primaryPort).length / Math.max(1, reads.length),
  }
}
