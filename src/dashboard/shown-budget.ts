/** The error budget on the dashboard's page. */
import type { Kind } from '../core/support/options.ts'

/** What the dashboard needs of an error budget. `errorBudget()` of `tidemark/observe` returns one. */
export interface ShownBudget {
  /** The alerts that are firing. */
  readonly alerts: readonly { readonly severity: string; readonly message: string }[]
  /** For each objective: the burn rates over 5 minutes, 1 hour and 6 hours, and the share of the budget that is left. */
  status(): readonly {
    readonly name: string
    readonly meaning?: string
    readonly burns: readonly (number | undefined)[]
    readonly left: number
  }[]
}

export const BUDGET: Kind = {
  expected: 'an error budget, such as errorBudget(db) of tidemark/observe',
  fits: value => typeof (value as ShownBudget | null)?.status === 'function' && Array.isArray((value as ShownBudget).alerts),
}

/** The budget's part of the page's state. Both lists are empty without a budget. */
export interface BudgetState {
  readonly alerts: ShownBudget['alerts']
  readonly budgets: readonly {
    readonly objective: string
    readonly meaning: string | undefined
    readonly burns: readonly (number | null)[]
    readonly left: number
  }[]
}

export function budgetState(budget: ShownBudget | undefined): BudgetState {
  return {
    alerts: budget?.alerts.map(({ severity, message }) => ({ severity, message })) ?? [],
    budgets:
      budget
        ?.status()
        .map(({ name, meaning, burns, left }) => ({ objective: name, meaning, burns: burns.map(burn => burn ?? null), left })) ??
      [],
  }
}
