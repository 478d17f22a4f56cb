/** What an operator would run in each region: the canary, an error budget with its default objective, and the dashboard. */
import { type Dashboard, dashboard } from '../../../dashboard/dashboard.ts'
import type { Tidemark } from '../../../engines/postgres/index.ts'
import { type ErrorBudget, errorBudget } from '../../../observe/error-budget.ts'

/** More often than the defaults, so that a visitor sees a change soon. */
const EVERY_MS = 2_000

export interface RegionHealth {
  /** The highest replication lag from another region. `null` before the first measurement. */
  readonly lagMs: number | null
  /** The names of the regions whose lag has raised an alert. */
  readonly alertsFrom: readonly string[]
}

export class RegionMonitoring {
  readonly dashboard: Dashboard
  readonly #db: Tidemark
  readonly #budget: ErrorBudget

  /** The canary runs until `db` is closed. */
  constructor(db: Tidemark) {
    db.canary({ everyMs: EVERY_MS })
    this.#db = db
    this.#budget = errorBudget(db, { everyMs: EVERY_MS })
    this.dashboard = dashboard(db, { budget: this.#budget })
  }

  get health(): RegionHealth {
    const lags = this.#db.status().flatMap(({ regionLag = [] }) => regionLag)
    const firing = new Set(this.#budget.alerts.map(({ name }) => name))
    return {
      lagMs: lags.length === 0 ? null : Math.round(Math.max(...lags.map(({ lagMs }) => lagMs))),
      alertsFrom: lags.map(({ from }) => from).filter(from => firing.has(`regionLag from ${from}`)),
    }
  }

  close(): void {
    this.dashboard.close()
    this.#budget.close()
  }
}
