/** Keeps this process's entry of commit wait on its connection for position queries. */
import type { EntryBoard } from '../../../core/engine/entry-board.ts'
import { entriesIn, SHOW_ENTRY, SHOWN_ENTRIES, serverOf } from '../server/entries.ts'
import type { OwnLease } from './application/lease.ts'
import { runInternalQuery } from './internal/latest-query.ts'
import type { PostgresNode } from './postgres-node.ts'

const LOOK = `SELECT ${SHOWN_ENTRIES} AS shown`
type Row = { readonly shown: string | null }

const shownOn = new WeakMap<object, string>()

async function show(lease: OwnLease, text: string): Promise<void> {
  if (shownOn.get(lease.connection) !== text) await runInternalQuery(lease, 'tidemark_entry', SHOW_ENTRY, [text])
  shownOn.set(lease.connection, text)
}

export const ENTRY_BOARD: EntryBoard<PostgresNode> = {
  serverOf,
  show: (node, text, timeoutMs) =>
    node.forLatest(timeoutMs, async lease => {
      // A pooler would give the session to another client, and rename it.
      const connection = lease.pooler === undefined ? lease.connection : undefined
      // Both are pipelined. The server still shows the entry before it reads the others.
      const showing = connection && show(lease, text)
      const [[row]] = await Promise.all([runInternalQuery<Row>(lease, 'tidemark_entries', LOOK), showing])
      return { incarnation: lease.incarnation, connection, others: entriesIn(row?.shown), isExplained: node.direct !== undefined }
    }),
  withdraw: async node => node.endOwn(),
  read: async node => entriesIn((await node.queryBehindMonitor<Row>(LOOK))[0]?.shown),
}
