/** Keeps this process's entry of commit wait on its connection for position queries. */
import type { EntryBoard } from '../../../core/commit-wait/entry.js'
import { shownEntries, showText, takeSlot } from '../server/entries.js'
import type { Ask } from '../server/internal-queries.js'
import type { MysqlNode } from './mysql-node.js'

export function entryBoard(): EntryBoard<MysqlNode> {
  const shownOn = new WeakMap<object, { readonly text: string; readonly hasSlot: boolean }>()
  let likely: readonly string[] = []
  const look = async (ask: Ask, own = '') => {
    const others = await shownEntries(ask, [own, ...likely])
    likely = others.map(({ text }) => text)
    return others
  }
  return {
    show: (node, text, timeoutMs) =>
      node.own.run('latest', timeoutMs, async ({ wire, incarnation }) => {
        const ask: Ask = sql => wire.ask(sql)
        const before = shownOn.get(wire)
        if (before?.text !== text) await showText(ask, before?.text, text)
        const hasSlot = before?.hasSlot === true || (await takeSlot(ask))
        shownOn.set(wire, { text, hasSlot })
        return { incarnation, connection: hasSlot ? wire : undefined, others: await look(ask, text) }
      }),
    withdraw: async node => void node.own.end('latest'),
    read: (node, timeoutMs) => node.own.run('monitor', timeoutMs, ({ wire }) => look(sql => wire.ask(sql))),
  }
}
