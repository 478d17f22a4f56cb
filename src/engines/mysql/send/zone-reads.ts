/** Keeps the statements that may convert a time on the primary, unless the replicas have its zones (`catalog/time-zones.ts`). */
import type { StatementOptions } from '../../sql/options/query-options.ts'
import type { TimeZones } from '../connections/catalog/time-zones.ts'
import type { Classified, Statement } from '../statement/index.ts'

const OTHER_ZONES = 'it may convert a time, and the replicas may have other time zone tables'

/** Once it has read on a replica, a transaction could not move for what that replica lacks. */
export function beginningOnPrimary(classified: Classified): Classified {
  return { ...classified, statement: { ...classified.statement, hint: 'primary' } }
}

export class ZoneReads {
  readonly #zones: TimeZones
  readonly #convertsInView: (statement: Statement) => boolean

  constructor(zones: TimeZones, convertsInView: (statement: Statement) => boolean) {
    this.#zones = zones
    this.#convertsInView = convertsInView
  }

  /** Returns a promise if the statement should wait for the servers' zones. It never rejects. */
  readyFor({ standby, statement }: Classified, options: StatementOptions | undefined): Promise<void> | undefined {
    return standby && this.#mayConvert(statement, options) ? this.#zones.refresh() : undefined
  }

  classify(classified: Classified, options: StatementOptions | undefined): Classified {
    const { statement, standby } = classified
    const isBegin = statement.kind === 'begin'
    if (!(standby || isBegin) || !this.#mayConvert(statement, options)) return classified

    const zones = this.#zones.compare()
    if (isBegin) return zones === 'different' ? beginningOnPrimary(classified) : classified
    if (zones === 'same') return classified

    // A transaction that cannot leave its replica fails only for a result that is likely to be wrong.
    const isUnreplicated = zones === 'different' && statement.convertsTime === true
    return { ...classified, standby: false, forced: false, isUnreplicated, reason: OTHER_ZONES }
  }

  /** Most transactions, and views whose definitions are hidden, convert nothing. So the application can still choose a replica for them. */
  #mayConvert(statement: Statement, options: StatementOptions | undefined): boolean {
    if (statement.convertsTime) return true

    const isChosen = options?.side === 'replica' || (options?.on ?? statement.hint) === 'replica'
    return !isChosen && (statement.kind === 'begin' || this.#convertsInView(statement))
  }
}
