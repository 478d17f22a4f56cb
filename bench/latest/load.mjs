// Reads and writes on five tables. Reads are spread evenly, and most writes go to one table.
import { setTimeout as sleep } from 'node:timers/promises'

const ROWS = 1_000
export const READS_PER_SECOND = 400
/** The tables get 80, 15, 4, 1 and 0 % of the writes. */
const SUMS_OF_SHARES = [80, 95, 99, 100, 100]

export class Tables {
  /** `last`: the table's last acknowledged write. */
  #tables = SUMS_OF_SHARES.map((below, i) => ({ name: `table_${i}`, below, last: { id: 0, version: 0 } }))
  #writer
  #version = 0
  #reads = 0

  /** `writer`: a plain pool of the primary. So the readers learn of no write, as with a job or another process. */
  constructor(writer) {
    this.#writer = writer
  }

  async create() {
    for (const { name } of this.#tables) {
      await this.#writer.query(`CREATE TABLE ${name} (id int PRIMARY KEY, version int NOT NULL) WITH (fillfactor = 50)`)
      await this.#writer.query(`INSERT INTO ${name} SELECT i, 0 FROM generate_series(0, ${ROWS - 1}) i`)
    }
    await this.#writer.query('ANALYZE')
  }

  async write() {
    const die = Math.random() * 100
    const table = this.#tables.find(({ below }) => die < below)
    const version = ++this.#version
    const id = version % ROWS
    await this.#writer.query({ name: table.name, text: `UPDATE ${table.name} SET version = $2 WHERE id = $1` }, [id, version])
    table.last = { id, version }
  }

  /** Reads the row of the next table's last acknowledged write. That is the row that a replica most likely lacks. */
  async read(pool) {
    const { name, last } = this.#tables[this.#reads++ % this.#tables.length]
    const startedAt = performance.now()
    const text = `SELECT version, inet_server_port() AS port FROM ${name} WHERE id = $1`
    const { rows } = await pool.query({ name, text, values: [last.id] })
    return { ms: performance.now() - startedAt, port: rows[0].port, missed: rows[0].version < last.version }
  }
}

/** Starts `work` at random moments, `perSecond` times a second, however long it takes. Returns its results. */
export async function atRate(perSecond, forMs, work) {
  const started = []
  const end = performance.now() + forMs
  const pause = () => (-Math.log(1 - Math.random()) * 1_000) / perSecond
  for (let due = performance.now() + pause(); due < end; due += pause()) {
    const earlyMs = due - performance.now()
    if (earlyMs > 0) await sleep(earlyMs)
    const result = work()
    // `Promise.all` reports the failure below.
    result.catch(() => {})
    started.push(result)
  }
  return Promise.all(started)
}

/** Each of the clients starts `work` again as soon as it has ended. Returns the results. */
export async function busily(clients, forMs, work) {
  const results = []
  const end = performance.now() + forMs
  const client = async () => {
    while (performance.now() < end) results.push(await work())
  }
  await Promise.all(Array.from({ length: clients }, client))
  return results
}
