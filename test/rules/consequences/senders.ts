/** The table's columns. Each sends one statement in a new session. */
import pg from 'pg'
import { appliedOn } from '../../../src/index.ts'
import { PATIENCE_MS } from '../../support/patience.ts'
import type { Application } from '../table/applications.ts'
import { type Client, DRIVERS, type Row } from '../table/drivers.ts'
import type { Engine } from '../table/servers.ts'

/** `beforeStatement` is called once the connection is prepared. */
export type Send = (sql: string, beforeStatement?: () => void) => Promise<{ rows: Row[]; hasPosition: boolean }>

type Run = (client: Client, sql: string) => Promise<Row[]>

export const POLICY = appliedOn('all', { timeoutMs: 4 * PATIENCE_MS })

const PIN = { postgres: "SET app.pinned = 'yes'", mysql: 'SET @pinned = 1' }

const alone: Run = (client, sql) => client.query(sql)
const asStream: Run = (client, sql) => client.stream(sql)

const inTransaction: Run = async (client, sql) => {
  await client.query('BEGIN')
  const rows = await client.query(sql)
  await client.query('COMMIT')
  return rows
}

export function sendersOf({ db, url }: Application, engine: Engine): Record<string, Send> {
  if (url !== undefined) return { proxy: throughProxy(url, alone), 'proxy in BEGIN': throughProxy(url, inTransaction) }
  const driver = DRIVERS[engine]

  async function inSession(work: () => Promise<Row[]>, beforeStatement?: () => void) {
    const session = db.session(undefined, { guarantee: 'read-your-writes', writePolicy: POLICY })
    beforeStatement?.()
    const rows = await session.run(work)
    return { rows, hasPosition: session.changed }
  }

  function onClient(run: Run, first?: string): Send {
    return async (sql, beforeStatement) => {
      const client = await driver.checkOut(db.pool)
      try {
        if (first !== undefined) await client.query(first)
        const sent = await inSession(() => run(client, sql), beforeStatement)
        // Unused state would pass to the next cell.
        await client.query('SELECT 1')
        return sent
      } finally {
        client.release()
      }
    }
  }

  return {
    pool: (sql, beforeStatement) => inSession(() => driver.query(db.pool, sql), beforeStatement),
    'new client': onClient(alone),
    'pinned client': onClient(alone, PIN[engine]),
    transaction: onClient(inTransaction),
    stream: onClient(asStream),
  }
}

function throughProxy(url: string, run: Run): Send {
  return async (sql, beforeStatement) => {
    const connection = new pg.Client(url).on('error', () => {})
    await connection.connect()
    const query = async (text: string) => (await connection.query(text)).rows

    try {
      await query("SET tidemark.token = 'none'")
      beforeStatement?.()
      const rows = await run({ query } as Client, sql)
      const [shown] = await query('SHOW tidemark.token')
      return { rows, hasPosition: shown['tidemark.token'] !== 'none' }
    } finally {
      await connection.end()
    }
  }
}
