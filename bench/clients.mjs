// Real clients write through one proxy, and read through another: do they miss a write, and is the primary relieved?
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { startCluster } from '../dist/testing/index.js'
import { CLIENTS, missing, Notes, SETTINGS, USERS } from './clients/programs.mjs'
import { machine, postgresOf } from './machine.mjs'
import { round } from './measure.mjs'
import { watchAllChildren } from './proxy/processes.mjs'
import { startProxyProcess } from './proxy/proxy-process.mjs'
import { clientsTable } from './proxy/tables.mjs'

const LAG_MS = 300

export async function run({ quick, only, progress }) {
  const [lagged, prompt, pages] = quick ? [10, 30, 3_000] : [30, 200, 10_000]
  const cluster = await startCluster({ replicas: 1, durable: true, settings: SETTINGS })
  const [replica] = cluster.replicas
  const proxies = []
  try {
    const notes = new Notes(cluster)
    await notes.create()
    const usersFile = join(import.meta.dirname, '..', '.tmp', 'clients-users.txt')
    writeFileSync(usersFile, [...USERS].map(([user, password]) => `"${user}" "${password}"\n`).join(''))
    while (proxies.length < 2)
      proxies.push(await startProxyProcess(cluster.urls, ['--users', usersFile, '--guarantee', 'commit-wait']))
    const [writeUrl, readUrl] = proxies.map(({ url }) => url)
    const [rows, leftOut] = [[], []]
    for (const client of CLIENTS.filter(name => only?.some(text => name.includes(text)) ?? true)) {
      const install = await missing(client)
      if (install !== undefined) leftOut.push(`${client} is not installed. Run: ${install}`)
      else rows.push({ client })
    }
    const visit = (client, count, from) => {
      progress(client)
      return notes.visit(client, { ids: notes.newIds(count), writeUrl, readUrl: from })
    }
    for (const row of rows) {
      const { missed, replicaShare } = await visit(row.client, prompt, readUrl)
      Object.assign(row, { missedWithoutLag: missed, replicaShare: round(replicaShare, 3) })
    }
    const ids = notes.newIds(pages)
    await cluster.query('primary', 'insert into notes select unnest($1::int[])', [ids])
    await cluster.caughtUp()
    const [{ file }] = await cluster.query('primary', "select pg_read_file('postmaster.pid') as file")
    /** The primary's CPU for a page of one read, in microseconds. psql starts a process for each, so it gets fewer. */
    const costOf = async (client, from) => {
      progress(client)
      const some = client === 'psql' ? ids.slice(0, pages / 100) : ids
      const usedUs = watchAllChildren(Number.parseInt(file, 10))
      await notes.visit(client, { ids: some, readUrl: from })
      return round(usedUs() / some.length, 1)
    }
    for (const row of rows) {
      row.directUs = await costOf(row.client, cluster.url('primary'))
      row.primaryUs = await costOf(row.client, readUrl)
    }
    await cluster.lag(replica, LAG_MS)
    for (const row of rows) {
      row.missed = (await visit(row.client, lagged, readUrl)).missed
      row.missedOnReplica = (await visit(row.client, lagged, cluster.url(replica))).missed
    }
    const result = { machine: machine(await postgresOf(cluster)), lagMs: LAG_MS, reads: { lagged, prompt, pages }, rows, leftOut }
    if (rows.some(row => row.missed + row.missedWithoutLag !== 0)) process.exitCode = 1
    return { result, table: [clientsTable(result), ...leftOut].join('\n') }
  } finally {
    await Promise.all(proxies.map(proxy => proxy.stop()))
    await cluster.close()
  }
}
