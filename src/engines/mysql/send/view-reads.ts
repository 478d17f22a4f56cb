/** Lets a read inherit what its views depend on: the clock, time zones, and the state of one server (`statement/definitions.ts`). */
import type { OperatorLog } from '../../../core/events/operator-log.ts'
import { describeError } from '../../../core/support/describe-error.ts'
import type { Clock } from '../../../core/time/clock.ts'
import type { StatementOptions } from '../../sql/options/query-options.ts'
import { asksForReplica } from '../../sql/statement/classified.ts'
import type { CodeWatch, CodeWatchContext } from '../connections/catalog/code-watch.ts'
import { ViewDefinitions, type ViewDefinitionsContext } from '../connections/catalog/view-definitions.ts'
import { type Dependence, INDEPENDENT, joined, unknownCode } from '../statement/definitions.ts'
import type { Classified, Statement } from '../statement/index.ts'

const NOT_READ = unknownCode('it reads a view whose definition has not been read yet')
const NOT_LISTED = 'it may read a view, and the primary has not listed its views yet'
const NO_VIEWS: readonly string[] = []

export interface ViewReadsContext extends Pick<CodeWatchContext, 'isPrimaryWell'>, Pick<ViewDefinitionsContext, 'onServer'> {
  readonly clock: Clock
  readonly log: OperatorLog
  readonly code: CodeWatch
  /** Whether any list has filled `code.views`. */
  hasListedViews(): boolean
}

export class ViewReads {
  readonly #context: ViewReadsContext
  readonly #definitions: ViewDefinitions
  /** The statements that have met a current list of views. */
  readonly #seen = new WeakSet<Statement>()

  constructor(context: ViewReadsContext) {
    const { clock, onServer, code } = context
    this.#context = context
    const onFailure = (error: unknown) => this.#logFailure(error)
    this.#definitions = new ViewDefinitions({ clock, onServer, onFailure, isView: name => code.views.has(name) })
  }

  /** Returns a promise if the read should wait for the list of views, or for definitions. It never rejects. */
  readyFor({ standby, statement }: Classified): Promise<unknown> | undefined {
    if (!standby) return undefined
    if (this.#seen.has(statement)) return this.#refresh(statement)

    // A quiet process has an old list, and a new text may name a new view.
    const listing = this.#context.code.reachesCode(statement)
    const onListed = () => {
      this.#seen.add(statement)
      return this.#refresh(statement)
    }
    return typeof listing === 'boolean' ? onListed() : listing.then(onListed)
  }

  classify(classified: Classified, options: StatementOptions | undefined): Classified {
    if (classified.standby && this.#awaitsFirstList && !asksForReplica(classified, options ?? {}))
      return { ...classified, standby: false, reason: NOT_LISTED, isPending: true }

    const dependence = classified.standby ? this.dependenceOf(classified.statement) : INDEPENDENT
    if (dependence === INDEPENDENT) return classified

    const { obstacle, remedy } = dependence
    const usesClock = classified.usesClock || dependence.usesClock
    if (obstacle === undefined || asksForReplica(classified, options ?? {})) return { ...classified, usesClock }

    if (remedy !== undefined)
      this.#context.log.once('hidden-definition', `the primary serves a read, because ${obstacle}. ${remedy}`)

    const isPending = obstacle === NOT_READ.obstacle
    // A client on the primary waits for no definition, so its reads of a view would otherwise count as pending for good.
    if (isPending) void this.#refresh(classified.statement)
    return { ...classified, usesClock, standby: false, reason: obstacle, isPending }
  }

  dependenceOf(statement: Statement): Dependence {
    let dependence = INDEPENDENT
    for (const view of this.#viewsIn(statement)) dependence = joined(dependence, this.#definitions.dependenceOf(view) ?? NOT_READ)
    return dependence
  }

  /** This process has changed the schema. */
  invalidate(): void {
    this.#definitions.invalidate()
  }

  /** While the primary is down, no list can come, and only a replica can serve. */
  get #awaitsFirstList(): boolean {
    return !this.#context.hasListedViews() && this.#context.isPrimaryWell()
  }

  #refresh(statement: Statement): Promise<unknown> | undefined {
    const views = this.#viewsIn(statement)
    return views.length === 0 ? undefined : this.#definitions.refresh(views)
  }

  /** A text whose words are not known may name any view. */
  #viewsIn({ sources }: Statement): readonly string[] {
    const { views } = this.#context.code
    if (views.size === 0) return NO_VIEWS
    return sources?.filter(name => views.has(name)) ?? [...views]
  }

  /** The monitor reports a server that is down. */
  #logFailure(error: unknown): void {
    if (!this.#context.isPrimaryWell()) return
    const message = `the primary serves reads of new views, because their definitions cannot be read: ${describeError(error)}`
    this.#context.log.once('no-definitions', message)
  }
}
