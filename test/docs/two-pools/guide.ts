/** Runs the code of the manual as it stands there, against the sources. */
import * as crypto from 'node:crypto'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import type { Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import express, { type Express } from 'express'
import knex from 'knex'
import * as redis from 'redis'
import * as typeorm from 'typeorm'
import { onTestFinished } from 'vitest'
import * as onMysql from '../../../src/engines/mysql/index.ts'
import * as onPostgres from '../../../src/engines/postgres/index.ts'
import * as middleware from '../../../src/http/express.ts'
import * as websocket from '../../../src/http/websocket.ts'
import * as core from '../../../src/index.ts'
import * as observe from '../../../src/observe/index.ts'
import { attach as attachKnex } from '../../../src/orm/knex/index.ts'
import { attach as attachTypeorm } from '../../../src/orm/typeorm/index.ts'
import { redisTokenStore } from '../../../src/stores/redis/index.ts'
import { REPLICA, type Servers } from '../../orm/servers.ts'
import { NEVER_STUCK, SECRET } from '../../support/database.ts'
import { PATIENCE_MS } from '../../support/patience.ts'
import { PROJECT } from '../compiled-blocks.ts'
import { readDocument } from '../document.ts'

/** The first of these pages that has a piece of code supplies it. */
const PAGES = [
  'two-pools.md',
  'recipes/users.md',
  'recipes/jobs.md',
  'advanced/unread-writes.md',
  'recipes/http.md',
  'questions.md',
  'advanced/degraded-pages.md',
  'recipes/testing.md',
].map(page => join(PROJECT, 'docs', page))

const AsyncFunction = (async () => {}).constructor as FunctionConstructor

/** The only options that the tests add. They are for a busy machine, and for a replica that stays paused. */
export const PATIENT = {
  ...NEVER_STUCK,
  pollTimeoutMs: PATIENCE_MS,
  connectTimeoutMs: PATIENCE_MS,
  storeTimeoutMs: PATIENCE_MS,
  logger: { warn() {} },
}

interface Run {
  /** The variables that the code expects, besides the addresses and the secret. */
  readonly names?: object
  /** Selects the parts of a whole program to run. Default: all of the code. */
  readonly only?: RegExp
  /** Texts to replace in the code. */
  readonly changes?: Readonly<Record<string, string>>
  /** The expression to return after the code. Default: the code is that expression. */
  readonly result?: string
}

/** The block, or else the code span, that contains `part`. */
export function codeWith(part: string): string {
  const blocks = PAGES.flatMap(page => readDocument(page).blocks).map(({ code }) => code)
  const spans = PAGES.flatMap(page => readFileSync(page, 'utf8').match(/(?<= `)[^`]+/g) ?? [])
  const code = [...blocks, ...spans].find(each => each.includes(part))
  if (code === undefined) throw new Error(`the guide has no code with ${part}`)
  return code
}

/** Runs the guide's code that contains `part`. */
export function runGuide<T>(servers: Servers, part: string, run: Run): Promise<T> {
  return runProgram(servers, codeWith(part), run)
}

/** As {@link runGuide}, for code that the manual no longer has. */
export function runProgram<T>(servers: Servers, program: string, { names, only, changes = {}, result }: Run): Promise<T> {
  const { cluster, engine } = servers
  const modules = modulesFor(engine)
  const scope = { primary: cluster.url('primary'), replicas: [cluster.url(REPLICA)], secret: SECRET, modules, ...names }

  let code = program
  if (only !== undefined) code = code.match(only)!.join('\n')
  for (const [text, by] of Object.entries(changes)) code = code.replaceAll(text, () => by)
  code = asFunctionBody(code)

  const body = result === undefined ? `return ${code}` : `${code}\nreturn ${result}`
  return new AsyncFunction(...Object.keys(scope), body)(...Object.values(scope))
}

/** Removes what only a module or TypeScript may have. */
function asFunctionBody(code: string): string {
  return code
    .replaceAll(/^import (.*) from ('.*?')/gm, (_, names, from) => `var ${names.replace(' as ', ': ')} = modules[${from}]`)
    .replaceAll(/^export /gm, '')
    .replaceAll('_URL!', '_URL')
}

/** What the guide imports. Each database gets the tests' patience. */
function modulesFor(engine: Servers['engine']) {
  const patiently = (attach: (orm: never, options: object) => unknown) => ({
    attach: (orm: never, options: object) => attach(orm, { ...PATIENT, ...options }),
  })

  return {
    'node:crypto': crypto,
    express,
    knex,
    redis,
    typeorm,
    tidemark: core,
    'tidemark/express': middleware,
    'tidemark/knex': patiently(attachKnex),
    'tidemark/observe': observe,
    'tidemark/postgres': openersOf(engine),
    'tidemark/redis-stores': {
      redisTokenStore: (options: never) => redisTokenStore({ timeoutMs: PATIENCE_MS, ...(options as { client: never }) }),
    },
    'tidemark/typeorm': patiently(attachTypeorm),
    'tidemark/websocket': websocket,
  }
}

/** On MySQL, they make the change that the guide asks for. The database closes with the test. */
function openersOf(engine: Servers['engine']) {
  const { tidemark, Tidemark } = (engine === 'mysql' ? onMysql : onPostgres) as typeof onPostgres

  function configOf({ pool, ...config }: { pool?: { max?: number } }): object {
    const isRenamed = engine === 'mysql' && pool?.max !== undefined
    return { ...PATIENT, ...config, ...(pool && { pool: isRenamed ? { connectionLimit: pool.max } : pool }) }
  }

  function closedLater(db: onPostgres.Tidemark) {
    onTestFinished(() => db.close())
    return db
  }

  return {
    tidemark: (config: object) => tidemark(configOf(config)).then(closedLater),
    Tidemark: { open: (config: object) => closedLater(Tidemark.open(configOf(config))) },
  }
}

/** Serves `app` until the test has finished, and resolves to its URL. */
export function listen(app: Express): Promise<string> {
  return urlOf(app.listen(0, '127.0.0.1'))
}

/** Resolves to the URL of a server that has been told to listen. The server closes with the test. */
export async function urlOf(server: Server): Promise<string> {
  server.keepAliveTimeout = 0
  onTestFinished(() => void server.close().closeAllConnections())

  if (!server.listening) await once(server, 'listening')
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
}
