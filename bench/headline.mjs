// Five rows of `relief` with longer rounds, in one table. The published figures come from `relief` itself.
import { HEADLINED, headline } from './relief/tables.mjs'
import { LAGS, measure } from './relief.mjs'

export async function run(options) {
  const lags = LAGS.filter(lagMs => lagMs > 0)
  const result = await measure({ ...options, names: HEADLINED, lags, slotMs: options.quick ? 500 : 6_000 })
  return { result, table: headline(result) }
}
