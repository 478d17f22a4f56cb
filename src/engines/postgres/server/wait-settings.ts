/** Shows a process's setting of commit wait as the `application_name` of one connection. Every role may see those. */
import type { WaitSetting } from '../../../core/execution/engine.js'

const PREFIX = 'tidemark commit wait'
const NAME = /^tidemark commit wait (\d{1,5}) ms, (\d{1,4}) servers, (\d{1,4})$/

/** An SQL expression for the names of all processes, one on each line. That of a process that has fallen idle may be outdated. */
export const SHOWN_SETTINGS = `(SELECT pg_catalog.string_agg(DISTINCT application_name, pg_catalog.chr(10))
  FROM pg_catalog.pg_stat_get_activity(NULL) WHERE application_name OPERATOR(pg_catalog.~~) '${PREFIX} %'
  AND pid OPERATOR(pg_catalog.<>) pg_catalog.pg_backend_pid()
  AND coalesce(state_change OPERATOR(pg_catalog.>) (pg_catalog.now() OPERATOR(pg_catalog.-) interval '12 s'), true))`

/** Shows the name $1, and returns those of the others as `shown`. */
export const SHARE_SETTING = `SELECT pg_catalog.set_config('application_name', $1, false), ${SHOWN_SETTINGS} AS shown`

export function nameOfSetting({ boundMs, servers, fingerprint }: WaitSetting): string {
  return `${PREFIX} ${boundMs} ms, ${servers} servers, ${fingerprint}`
}

/** Any client can choose its name, so only numbers are taken from it. */
export function settingsIn(shown: string | null | undefined): WaitSetting[] {
  return (shown ?? '').split('\n').flatMap(name => {
    const [boundMs, servers, fingerprint] = NAME.exec(name)?.slice(1).map(Number) ?? []
    return boundMs === undefined ? [] : [{ boundMs, servers: servers!, fingerprint: fingerprint! }]
  })
}
