// Real clients of PostgreSQL, for the table of clients and for the proxy's tests.
//
// Every program does the same. For each number in IDS, it writes that row to WRITE_URL, and then reads it from READ_URL. An
// odd number is written in a transaction that reads first. Without WRITE_URL it only reads. It prints how many rows it found.
import { execFile } from 'node:child_process'
import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'

const here = name => join(import.meta.dirname, name)
const temporary = name => join(import.meta.dirname, '..', '..', '.tmp', name)
const onPath = program => (process.env.PATH ?? '').split(delimiter).some(folder => existsSync(join(folder, program)))
const run = ([program, ...args], env, cwd) => promisify(execFile)(program, args, { env: { ...process.env, ...env }, cwd })
const works = (...command) => run(command).then(Boolean, () => false)

export const PYTHON = temporary('python/bin/python')
const SET_UP = 'npm run setup:servers (as root, on Debian)'
const JARS = 'postgresql HikariCP slf4j-api slf4j-nop commons-logging spring3-jdbc spring3-transaction spring3-core spring3-beans'
  .split(' ')
  .map(name => `/usr/share/java/${name}.jar`)
const GO = { GO111MODULE: 'off', GOPATH: '/usr/share/gocode', GOCACHE: temporary('go-cache'), CGO_ENABLED: '0' }
const PRISMA = temporary('prisma')
const SCHEMA = `generator client {
  provider = "prisma-client-js"
  output   = "./client"
}
datasource db {
  provider = "postgresql"
}
model Note {
  id Int @id
  @@map("notes")
}
`

const python = library => ({ isThere: () => existsSync(PYTHON), command: [PYTHON, here('client.py'), library] })
const go = (library, source, program) => ({
  isThere: () => onPath('go') && existsSync(`${GO.GOPATH}/src/github.com/${library}`),
  build: () => run(['go', 'build', '-o', temporary(program), here(source)], GO),
  command: [temporary(program)],
})

/** `build` runs once, before the first `command`. */
const PROGRAMS = {
  Django: python('django'),
  SQLAlchemy: python('sqlalchemy'),
  asyncpg: python('asyncpg'),
  Rails: { isThere: () => works('ruby', '-e', "gem 'activerecord'; gem 'pg'"), command: ['ruby', here('client.rb')] },
  'JDBC with Hikari': {
    isThere: () => onPath('javac') && JARS.every(existsSync),
    build() {
      mkdirSync(temporary('java'), { recursive: true })
      return run(['javac', '-cp', JARS.join(':'), '-d', temporary('java'), here('Client.java')])
    },
    command: ['java', '-XX:TieredStopAtLevel=1', '-cp', [...JARS, temporary('java')].join(':'), 'Client'],
  },
  pgx: go('jackc/pgx/v4', 'client.go', 'pgx-client'),
  'lib/pq': go('lib/pq', 'pq.go', 'pq-client'),
  PDO: { isThere: () => works('php', '--ri', 'pdo_pgsql'), command: ['php', here('client.php')] },
  'postgres.js': { isThere: () => true, command: [process.execPath, here('client.mjs'), 'postgres'] },
  Prisma: {
    isThere: () => existsSync(join(PRISMA, 'node_modules', '@prisma', 'adapter-pg')),
    build() {
      writeFileSync(join(PRISMA, 'schema.prisma'), SCHEMA)
      // Generating needs no schema engine, but Prisma would download one unless a program is named.
      const env = { CHECKPOINT_DISABLE: '1', PRISMA_SCHEMA_ENGINE_BINARY: process.execPath }
      return run([join(PRISMA, 'node_modules', '.bin', 'prisma'), 'generate', '--schema', 'schema.prisma'], env, PRISMA)
    },
    command: [process.execPath, here('client.mjs'), 'prisma', PRISMA],
  },
  psql: { isThere: () => works('psql', '--version'), command: ['sh', here('client.sh')] },
}

export const CLIENTS = Object.keys(PROGRAMS)

/** The command that installs the client, or `undefined` if it is there. */
export async function missing(name) {
  return (await PROGRAMS[name].isThere()) ? undefined : SET_UP
}

/** The clients log in as a user of their own. So their connections can be told from the proxy's. */
export const USERS = new Map([['app', 'secret']])
/** For `startCluster`. JDBC refuses fewer iterations. */
export const SETTINGS = { scram_iterations: '4096', autovacuum: 'off' }
export const asApp = url => url.replace(/\/\/.*@/, '//app:secret@')

/** Runs clients against the table `notes` of a test cluster. */
export class Notes {
  #cluster
  #lastId = 0
  #built = new Set()

  constructor(cluster) {
    this.#cluster = cluster
  }

  async create() {
    const sql = `create role app login password 'secret'; create table notes (id int primary key); grant all on notes to app`
    await this.#cluster.query('primary', sql)
    await this.#cluster.caughtUp()
  }

  newIds(count) {
    return Array.from({ length: count }, () => ++this.#lastId)
  }

  /** Resolves to the number of reads that missed their row, and to the replicas' share of all reads. */
  async visit(name, { ids, writeUrl, readUrl }) {
    if (!this.#built.has(name)) await PROGRAMS[name].build?.()
    this.#built.add(name)
    const before = await this.#scans()
    const env = { IDS: ids.join(' '), READ_URL: asApp(readUrl), ...(writeUrl && { WRITE_URL: asApp(writeUrl) }) }
    const { stdout } = await run(PROGRAMS[name].command, env)
    const [primary, ...replicas] = (await this.#scans()).map((scans, index) => scans - before[index])
    const onReplicas = replicas.reduce((sum, scans) => sum + scans)
    return { missed: ids.length - Number.parseInt(stdout, 10), replicaShare: onReplicas / (primary + onReplicas) }
  }

  /** The servers count the reads, so the proxy is not asked to judge itself. A connection reports its counts when it ends. */
  #scans() {
    const query = async (node, sql) => (await this.#cluster.query(node, sql))[0].n
    const scansOf = async node => {
      const deadline = Date.now() + 60_000
      while ((await query(node, `select count(*)::int as n from pg_stat_activity where usename = 'app'`)) > 0) {
        if (Date.now() > deadline) throw new Error(`the client has ended, and its connections to ${node} are still open`)
        await sleep(10)
      }
      return query(node, `select (seq_scan + idx_scan)::int as n from pg_stat_user_tables where relname = 'notes'`)
    }
    return Promise.all(['primary', ...this.#cluster.replicas].map(scansOf))
  }
}
