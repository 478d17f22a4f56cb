/** Each engine's cluster, with the tables that the programs use. */
import { type Cluster, startCluster, startMysqlCluster } from 'tidemark/testing'
import { machine, postgresOf } from '../machine.mjs'
import { SCHEMA } from '../operations.mjs'
import { ROWS } from './protocol.ts'

export type EngineName = 'postgres' | 'mysql'

interface Engine {
  start(): Promise<Cluster>
  prepare(cluster: Cluster): Promise<void>
  /** The machine and the server's version, for the line under a table. */
  describe(cluster: Cluster): Promise<object>
}

const NOTES = `
  CREATE TABLE notes (id int PRIMARY KEY, owner int, body text);
  CREATE INDEX ON notes (owner);
  INSERT INTO notes SELECT i, i % 100, repeat('x', 100) FROM generate_series(0, ${ROWS - 1}) i;
  ANALYZE notes`

const postgres: Engine = {
  start: () => startCluster({ replicas: 1 }),

  async prepare(cluster) {
    await cluster.query('primary', SCHEMA)
    await cluster.query('primary', NOTES)
  },

  describe: async cluster => machine(await postgresOf(cluster)),
}

const mysql: Engine = {
  // As in production, commits are flushed to disk.
  start: () => startMysqlCluster({ replicas: 2, durable: true }),

  async prepare(cluster) {
    const rows = Array.from({ length: ROWS }, (_, id) => `(${id}, 'author ${id}', 'caption')`)
    await cluster.query('primary', 'CREATE TABLE photos (id int PRIMARY KEY, author text, caption text)')
    await cluster.query('primary', `INSERT INTO photos VALUES ${rows.join(', ')}`)
  },

  async describe(cluster) {
    const [row] = await cluster.query('primary', 'SELECT version() AS version')
    return { ...machine(), mysql: row?.version }
  },
}

export const ENGINES: Readonly<Record<EngineName, Engine>> = { postgres, mysql }
