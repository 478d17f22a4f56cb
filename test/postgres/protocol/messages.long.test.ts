/**
 * The messages that each kind of statement sends. The guarantee depends on their order, and on which of them share a Sync.
 * `messages.txt` has one line for each round trip. Read every change of it against `driver/plan.ts`.
 */
import net from 'node:net'
import type pg from 'pg'
import { afterAll, beforeAll, expect, test } from 'vitest'
import type { Tidemark, TidemarkConfig } from '../../../src/engines/postgres/index.ts'
import { appliedOn } from '../../../src/index.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { openDatabase } from '../../support/database.ts'

let cluster: Cluster
beforeAll(async () => {
  cluster = await startCluster({ replicas: 1, settings: { autovacuum: 'off' } })
  await cluster.query(
    'primary',
    `CREATE TABLE notes (id int PRIMARY KEY, body text);
     INSERT INTO notes VALUES (1);
     CREATE TABLE stamped AS TABLE notes;
     CREATE FUNCTION stamp() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
     CREATE TRIGGER stamp BEFORE UPDATE ON stamped FOR EACH ROW EXECUTE FUNCTION stamp();
     CREATE FUNCTION coded() RETURNS int STABLE LANGUAGE plpgsql AS 'BEGIN RETURN 1; END'`,
  )
})
afterAll(() => cluster?.close())

/** Marks the application's statements. */
const APP = '/* app */'
const END = "SELECT 'the end'"
const SHORT = [
  [/pg_control_system.*server_version_num/s, '<check>'],
  [/pg_last_wal_replay_lsn/, '<position>'],
  [/tidemark_function_was_replaced/, '<function versions>'],
  [/^SELECT pg_catalog.pg_is_in_recovery\(\) AS recovering, NULL/, '<which server>'],
  [/AS flushed, .* AS started\s/, '<short position>'],
  [/AS started\s/, '<short which server>'],
] as const

function describeMessage(type: string, body: Buffer): string {
  const [first = '', second = ''] = body.toString().split('\0')
  const short = (text: string) => SHORT.find(([pattern]) => pattern.test(text))?.[1] ?? text.replaceAll('pg_catalog.', '')
  if (type === 'Q') return `Query(${short(first)})`
  if (type === 'P') return `Parse(${first && `${first}: `}${short(second)})`
  if (type === 'B') return second === '' ? 'B' : `Bind(${second})`
  return { S: 'Sync', C: `Close(${first.slice(1)})` }[type] ?? type
}

/** A socket that notes its messages, and where an answer came between them. */
class Recording extends net.Socket {
  log = ''
  constructor(all: Recording[]) {
    super()
    all.push(this)
    this.prependListener('data', () => {
      if (!this.log.endsWith('\n')) this.log += '\n'
    })
  }
  override connect(...args: unknown[]): this {
    Reflect.apply(net.Socket.prototype.connect, this, args)
    // Node has just hidden our `write`.
    Reflect.deleteProperty(this, 'write')
    return this
  }
  override write(bytes: Buffer, ...rest: never[]): boolean {
    // The messages of the login have no type.
    for (let at = 0; at < bytes.length && bytes[0] !== 0; at += 1 + bytes.readInt32BE(at + 1)) {
      const body = bytes.subarray(at + 5, at + 1 + bytes.readInt32BE(at + 1))
      this.log += `${describeMessage(String.fromCharCode(bytes[at]!), body)} `
    }
    return super.write(bytes, ...rest)
  }
}

const READ = `${APP} SELECT * FROM notes WHERE id = $1`
const CODED = `${APP} SELECT coded() WHERE 1 = $1`
const WRITE = `${APP} UPDATE notes SET body = 'x' WHERE id = $1`
const STAMPED = `${APP} UPDATE stamped SET body = 'x' WHERE id = $1`
const monotonic = (db: Tidemark) => db.session(undefined, { guarantee: 'monotonic-reads' })

const CASES: Record<string, (db: Tidemark) => Promise<unknown>> = {
  read: db => db.session().query(READ, [1]),
  'named read': db => db.session().query({ name: 'read', text: READ }, [1]),
  'several reads': db => db.session().query(`${APP} TABLE notes; TABLE notes`),
  'monotonic read': db => monotonic(db).query(READ, [1]),
  'several monotonic reads': db => monotonic(db).query(`${APP} TABLE notes; TABLE notes`),
  'read that runs code': db => db.session().query(CODED, [1]),
  'monotonic read that runs code': db => monotonic(db).query(CODED, [1]),
  'several monotonic reads that run code': db => monotonic(db).query(`${APP} SELECT coded(); TABLE notes`),
  'read that runs code, on the primary': db => monotonic(db).query(CODED, [1], { on: 'primary' }),
  write: db => db.session().query(WRITE, [1]),
  'write without values': db => db.session().query(`${APP} UPDATE notes SET body = 'x'`),
  'write without a session': db => db.background.pool.query(WRITE, [1]),
  'write that fails': db => expect(db.session().query(`${APP} INSERT INTO notes VALUES ($1)`, [1])).rejects.toThrow('duplicate'),
  'write with a trigger': db => db.session().query(STAMPED, [1]),
  'write with remote_apply': db => db.session().query(WRITE, [1], { writePolicy: { ...appliedOn('any'), remoteApply: true } }),
  VACUUM: db => db.session().query(`${APP} VACUUM notes`),
  transaction: db => db.session().transaction(tx => tx.query(WRITE, [1])),
  'transaction with a trigger': db => db.session().transaction(tx => tx.query(STAMPED, [1])),
  'monotonic read-only transaction': db => monotonic(db).transaction(tx => tx.query(READ, [1]), { readOnly: true }),
}

/** Tidemark knows a pooler by a process id that is not the server's. */
const asPooler = { onConnect: (client: pg.ClientBase) => void (client as unknown as { processID: number }).processID++ }

async function transcriptOf(way: string, pool: object, balanced: boolean, names: readonly string[]): Promise<string> {
  const sockets: Recording[] = []
  const db = await openDatabase(cluster, {
    nodes: cluster.nodes.map(name => ({ name, url: cluster.url(name), balanced: balanced && name !== 'primary' })),
    pool: { max: 1, stream: () => new Recording(sockets), ...pool } as TidemarkConfig['pool'],
    waitForCatalog: true,
    pollTimeoutMs: 20_000,
    connectTimeoutMs: 20_000,
  })
  /** With one connection for each server, these wait for the clean-up of the statement before. */
  const end = async () => {
    for (const on of ['primary', 'replica'] as const) await db.eventual.query(END, [], { on })
  }
  let transcript = ''
  try {
    for (const name of names) {
      // The first run prepares statements, and has the names looked up.
      for (const _ of [1, 2]) {
        for (const socket of sockets) socket.log = ''
        await CASES[name]!(db)
        await end()
      }
      const { log } = sockets.find(({ log }) => log.includes(APP) || log.includes('Bind(read)'))!
      const lines = log.split('\n').map(line => line.replaceAll(`${APP} `, '').trim())
      const own = lines.filter((_, at) => !lines.slice(0, at + 1).some(line => line.includes(END)))
      transcript += `${way}: ${name}\n${own.flatMap(line => (line === '' ? [] : `  ${line}\n`)).join('')}`
    }
  } finally {
    await db.close()
  }
  return transcript
}

test('each kind of statement sends what messages.txt says', async () => {
  const all = Object.keys(CASES)
  const ofBalanced = all.filter(name => /monotonic reads?\b(?!-)/.test(name))
  const transcripts = [
    await transcriptOf('direct', {}, false, all),
    await transcriptOf('pooler', asPooler, false, all),
    await transcriptOf('balanced', {}, true, ofBalanced),
  ]
  // Through a pooler, the time that a read has taken decides which of the two queries follows it the next time.
  await expect(transcripts.join('\n').replaceAll('<which server>', '<position>')).toMatchFileSnapshot('messages.txt')
}, 120_000)
