/** Runs the code of docs/two-pools.md as it stands there, against the sources. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { onTestFinished } from 'vitest'
import { tidemark as onMysql } from '../../../src/engines/mysql/index.js'
import { tidemark as onPostgres, type Tidemark } from '../../../src/engines/postgres/index.js'
import * as express from '../../../src/http/express.js'
import * as core from '../../../src/index.js'
import { REPLICA, type Servers } from '../../orm/servers.js'
import { NEVER_STUCK, SECRET } from '../../support/database.js'
import { PATIENCE_MS } from '../../support/patience.js'
import { PROJECT } from '../compiled-blocks.js'
import { readDocument } from '../document.js'

const GUIDE = join(PROJECT, 'docs/two-pools.md')
const AsyncFunction = (async () => {}).constructor as FunctionConstructor

/** The only options that the tests add. They are for a busy machine, and for a replica that stays paused. */
export const PATIENT = { ...NEVER_STUCK, pollTimeoutMs: PATIENCE_MS, connectTimeoutMs: PATIENCE_MS, logger: { warn() {} } }

interface Run {
  /** The variables that the code expects, besides the addresses and the secret. */
  readonly names?: object
  /** Texts to replace in the code. */
  readonly changes?: Readonly<Record<string, string>>
  /** The expression to return after the code. Default: the code is that expression. */
  readonly result?: string
}

/** The block, or else the code span, that contains `part`. */
function codeWith(part: string): string {
  const blocks = readDocument(GUIDE).blocks.map(({ code }) => code)
  const spans = readFileSync(GUIDE, 'utf8').match(/(?<=\| `)[^`]+/g) ?? []
  const code = [...blocks, ...spans].find(each => each.includes(part))
  if (code === undefined) throw new Error(`the guide has no code with ${part}`)
  return code
}

/** Runs the guide's code that contains `part`. */
export function runGuide<T>(servers: Servers, part: string, { names, changes = {}, result }: Run): Promise<T> {
  const { cluster, engine } = servers
  const modules = { tidemark: core, 'tidemark/express': express, 'tidemark/postgres': { tidemark: openerOf(engine) } }
  const scope = { primary: cluster.url('primary'), replicas: [cluster.url(REPLICA)], secret: SECRET, modules, ...names }

  let code = codeWith(part).replaceAll(/^import (.*) from ('.*')/gm, 'const $1 = modules[$2]')
  for (const [text, by] of Object.entries(changes)) code = code.replace(text, by)

  const body = result === undefined ? `return ${code}` : `${code}\nreturn ${result}`
  return new AsyncFunction(...Object.keys(scope), body)(...Object.values(scope))
}

/** On MySQL, it makes the changes that the guide asks for. The database closes with the test. */
function openerOf(engine: Servers['engine']) {
  return async ({ pool, ...config }: { pool?: { max: number } }): Promise<Tidemark> => {
    const open = (engine === 'mysql' ? onMysql : onPostgres) as typeof onPostgres
    const sized = pool && { pool: engine === 'mysql' ? { connectionLimit: pool.max } : pool }
    const db = await open({ ...PATIENT, ...config, ...(sized as object) })
    onTestFinished(() => db.close())
    return db
  }
}
