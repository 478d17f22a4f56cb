/** Keeps this process's entry of commit wait on its connection for position queries. */
import type { EntryBoard } from '../../../core/engine/entry-board.ts'
import { shownEntries, showText, takeSlot } from '../server/entries.ts'
import type { RunQuery } from '../server/internal-queries.ts'
import type { MysqlNode } from './mysql-node.ts'

export function entryBoard(): EntryBoard<MysqlNode> {
  const shownOn = new WeakMap<object, { readonly text: string; readonly hasSlot: boolean }>()

  let likely: readonly string[] = []
  const look = async (query: RunQuery, own = '') => {
    const others = await shownEntries(query, [own, ...likely])
    likely = others.map(({ text }) => text)
    return others
  }

  return {
    show: (node, text, timeoutMs) =>
      node.own.run('latest', timeoutMs, async ({ wire, incarnation }) => {
        const query: RunQuery = sql => wire.query(sql)
        const before = shownOn.get(wire)
        if (before?.text !== text) await showText(query, before?.text, text)
        const hasSlot = before?.hasSlot === true || (await takeSlot(query))
        shownOn.set(wire, { text, hasSlot })
        return { incarnation, connection: hasSlot ? wire : undefined, others: await look(query, text) }
      }),
    withdraw: async node => void node.own.end('latest'),
    read: (node, timeoutMs) => node.own.run('monitor', timeoutMs, ({ wire }) => look(sql => wire.query(sql))),
  }
}
