// Formats the results of `clients` and `proxy`.
import { count, distinct, percent, ratio, table, withRange } from '../markdown.mjs'

export function clientsTable({ rows, lagMs, reads }) {
  const titles = [
    `Missed, with ${lagMs} ms lag and without`,
    'Missed on a plain replica, with lag',
    'Reads on replicas, without lag',
    "The primary's CPU, relative to direct",
  ]
  const lines = rows.map(row => [
    row.client,
    `${row.missed + row.missedWithoutLag} of ${reads.lagged + reads.prompt}`,
    `${row.missedOnReplica} of ${reads.lagged}`,
    percent(row.replicaShare),
    row.directUs === undefined ? 'not measured' : ratio(row.primaryUs / row.directUs),
  ])
  return table(['Client', ...titles], lines)
}

export function proxyTables({ rows, clients, memory }) {
  const modes = distinct(rows, 'mode')
  const lines = distinct(rows, 'option').map(option => [
    option,
    ...rows
      .filter(row => row.option === option)
      .flatMap(row => [withRange(count, row.perSecond, row.perSecondRange), `${count(row.cpuUs)} µs`]),
  ])
  const titles = modes.flatMap(mode => [`Transactions a second, ${mode}`, 'CPU for each'])
  const { idle, slowReader } = memory
  return [
    table([`\`pgbench -S\`, ${clients} clients`, ...titles], lines),
    table(
      ["The proxy's memory", 'Before', 'At most'],
      [
        [`${count(idle.clients)} idle clients`, `${idle.beforeMb} MB`, `${idle.peakMb} MB`],
        [`${count(slowReader.resultMb)} MB to a slow reader`, `${slowReader.beforeMb} MB`, `${slowReader.peakMb} MB`],
      ],
    ),
  ].join('\n\n')
}
