/** Runs one step under other settings, also inside the client's transaction, and without a round trip. */
import { WireStep } from '../../backend/wire/step.ts'
import * as wire from '../../wire/index.ts'

/** Of the statement, its portal, and the local setting that keeps the client's values. So the client's unnamed ones stay. */
const NAME = 'tidemark.settings'
// None of them returns a row, which would reach the client.
const SAVE = `select from pg_catalog.json_each_text($1) having pg_catalog.set_config('${NAME}',
  pg_catalog.json_object_agg(key, pg_catalog.current_setting(key))::pg_catalog.text, true) is null`
const setFrom = (json: string) => `select from pg_catalog.json_each_text(${json}) where case
  when value operator(pg_catalog.<>) pg_catalog.current_setting(key) then pg_catalog.set_config(key, value, true) is null end`
const RESTORE = setFrom(`pg_catalog.current_setting('${NAME}')::pg_catalog.json`)

function run(text: string, values: readonly string[] = []): WireStep[] {
  const close = wire.close('S', NAME)
  const messages = [
    close,
    wire.parse(NAME, text),
    wire.bind(NAME, NAME, values),
    wire.execute(NAME),
    wire.close('P', NAME),
    close,
  ]
  return messages.map(each => WireStep.hidden(each))
}

/** If the step fails, the rollback restores the settings. */
export function withSettings(settings: object | undefined, step: WireStep): WireStep[] {
  if (settings === undefined) return [step]
  const values = [JSON.stringify(settings)]
  return [...run(SAVE, values), ...run(setFrom('$1'), values), step, ...run(RESTORE)]
}
