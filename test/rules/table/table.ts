/**
 * Runs one story on every path and in every mode, concurrently, so that all cells pass through the same fault.
 *
 * `servers.ts`, `paths.ts` and `modes.ts` list the table's three dimensions. A new entry there runs every rule.
 * Only the nightly build runs every combination: see `pairwise.ts`.
 */
import { expect } from 'vitest'
import { SECRET } from '../../support/database.ts'
import { IS_NIGHTLY } from '../../support/nightly.ts'
import { PATIENCE_MS } from '../../support/patience.ts'
import { APPLICATIONS, type ApplicationKind, type Login } from './applications.ts'
import { Barrier } from './barrier.ts'
import { Cell, type Running } from './cell.ts'
import { MODES, type ModeName } from './modes.ts'
import { isInPairwiseTable } from './pairwise.ts'
import { PATHS, type Path, type PathName } from './paths.ts'
import type { Servers } from './servers.ts'
import { type MiddlewareOptions, Site } from './site.ts'

/** Returns why the rule cannot hold in a cell, or nothing if it must hold. */
export type Exception = (cell: Pick<Cell, 'path' | 'mode'>) => string | false | undefined

/** For a story that needs reads on a replica. */
export const withoutReplicaReads: Exception = ({ mode }) => mode === 'outside a session' && 'the primary serves all reads'

export interface TableOptions {
  /** Options of `tidemark()`, `attach()` and the proxy. */
  readonly options?: object | ((application: ApplicationKind) => object)
  readonly ormOptions?: (application: ApplicationKind) => object
  readonly middleware?: MiddlewareOptions
  /** Default: the superuser. */
  readonly login?: Login
  /** These cells are not opened at all. */
  readonly except?: Exception
  /** Opens every combination, as the nightly build does. */
  readonly isComplete?: boolean
}

export type Together = Barrier['together']

/** A dozen applications share one process here, on a machine that may be busy. */
const PATIENT = { pollTimeoutMs: PATIENCE_MS, connectTimeoutMs: PATIENCE_MS, idleAfterMs: 120_000 }
/** A story that hangs is reported with its cell's name, before the test's own time limit. */
const STORY_MS = 90_000

let lastApplication = 0
let lastId = 0
/** A new value for `notes.id`. */
export const newId = (): number => ++lastId

export class Table {
  readonly cells: readonly Cell[]

  static async open(servers: Servers, options: TableOptions = {}): Promise<Table> {
    const started = new Map<string, Promise<Running>>()

    const opening = cellsOn(servers, options).map(async ({ path, mode }) => {
      const kind = PATHS[path].application
      const { guarantee } = MODES[mode]
      const key = `${kind} ${guarantee}`
      if (!started.has(key)) started.set(key, start(kind, guarantee, servers, options))
      return new Cell(path, mode, await started.get(key)!, servers)
    })

    const settled = await Promise.allSettled(opening)
    const table = new Table(settled.flatMap(each => (each.status === 'fulfilled' ? [each.value] : [])))
    const failure = settled.find(each => each.status === 'rejected')
    if (failure === undefined) return table

    await table[Symbol.asyncDispose]()
    throw failure.reason
  }

  private constructor(cells: readonly Cell[]) {
    this.cells = cells
  }

  get applications(): readonly Running[] {
    return [...new Set(this.cells.map(cell => cell.application))]
  }

  /** Runs `story` in all cells at once, and fails with one line for each cell in which it has thrown. */
  async each(story: (cell: Cell, together: Together) => Promise<unknown>, except?: Exception): Promise<void> {
    const cells = this.cells.filter(cell => !except?.(cell))
    expect(cells).not.toHaveLength(0)

    const barrier = new Barrier(cells.length)
    const failures: string[] = []
    const play = async (cell: Cell) => {
      try {
        await withinLimit(story(cell, action => barrier.together(action)))
      } catch (error) {
        failures.push(`  FAILED ${cell.name}: ${(error as Error).message}`)
      } finally {
        barrier.leave()
      }
    }
    await Promise.all(cells.map(play))

    if (failures.length > 0) throw new Error([`${failures.length} of ${cells.length} cells fail`, ...failures.sort()].join('\n'))
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.applications.flatMap(({ site, close }) => [site?.close(), close()]))
  }
}

function cellsOn({ kind }: Servers, { except, isComplete = IS_NIGHTLY }: TableOptions): Pick<Cell, 'path' | 'mode'>[] {
  const paths = Object.keys(PATHS) as PathName[]
  const modes = Object.keys(MODES) as ModeName[]

  return paths
    .flatMap(path => modes.map(mode => ({ path, mode })))
    .filter(({ path, mode }) => (PATHS[path] as Path).whyAbsent?.(mode, kind) === undefined)
    .filter(cell => isComplete || isInPairwiseTable(cell, kind))
    .filter(cell => !except?.(cell))
}

async function start(
  kind: ApplicationKind,
  guarantee: string | undefined,
  servers: Servers,
  { options, ormOptions, middleware, login }: TableOptions,
): Promise<Running> {
  const log: string[] = []
  const logger = { warn: (line: string) => void log.push(line) }
  const ownOptions = typeof options === 'function' ? options(kind) : options

  // Databases with the same name would share their statistics, and each would process the events of all.
  const name = `application-${++lastApplication}`

  const application = await APPLICATIONS[kind]({
    servers,
    login,
    options: {
      guarantee: 'read-your-writes',
      ...PATIENT,
      name,
      secret: SECRET,
      logger,
      ...(guarantee && { guarantee }),
      ...ownOptions,
    },
    ormOptions: ormOptions?.(kind) ?? {},
  })

  const site = kind === 'proxy' ? undefined : await Site.open(application.db, middleware)
  // A story may close its application, and TypeORM refuses a second call.
  let closed: Promise<unknown> | undefined
  return { ...application, log, site, close: () => (closed ??= application.close()) }
}

function withinLimit(story: Promise<unknown>): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => reject(new Error('the story has not ended')), STORY_MS)
    story.then(resolve, reject).finally(() => clearTimeout(timer))
  })
}
