/**
 * Refuses a request for TLS that the driver would ignore. `pg` skips every option and every value of `PGSSLMODE` that it
 * does not know, and then connects in plain text. libpq refuses most of them.
 */
import type pg from 'pg'
import { ConfigurationError } from '../../../../core/support/errors.ts'
import type { Driver } from '../driver.ts'

/** An option about TLS, by the names of libpq and of other drivers, behind any separator that people write. */
const MENTION = /[?&;#,/\s](?:amp;)?\s*(\w*(?:ssl|tls)[\w-]*|encrypt|channel[_-]?binding)\s*(?:[=:]\s*([^?&;#]*)|(?=&|$))/gi
/** Only names of options count, not any word with these letters. */
const NAME = /^(pg|use|require|enable)?[_-]?(ssl|tls)([_-]?(mode|accept|enabled|negotiation|ca|root[_-]?cert|cert|key))?$/i
const DECLINES = /^["']?(disabled?|allow|false|off|no|0)["']?\s*$/i
const ADVICE = 'write ?sslmode=verify-full in lower case, with & before each further option'

/** Throws {@link ConfigurationError} if the options or the `PG…` variables ask for more safety than the driver would give. */
export function checkTls(config: pg.ClientConfig, driver: Driver, env = process.env): void {
  const behindHost = config.connectionString?.replace(/^[^/]*\/\/[^/?#]*/, '') ?? ''
  const query = new URLSearchParams(/^[^#?]*\?([^#]*)/.exec(behindHost)?.[1])
  const mode = query.getAll('sslmode').at(-1)
  const inUrl = isEncryptedBy(query, mode)
  const isEncrypted = inUrl ?? Boolean(new driver.Client({ ssl: config.ssl }).ssl)
  const isLenient = query.get('uselibpqcompat') === 'true' && (mode === 'prefer' || mode === 'require')
  const isUnverified = mode === 'no-verify' || (isLenient && !(mode === 'require' && query.get('sslrootcert')))
  if (isEncrypted && !isUnverified) return

  const text = behindHost.replace(/(?<=[?&])password=[^&]*/g, '').replace(/%(3[bdf]|2[06])/gi, decodeURIComponent)
  const written = [...text.matchAll(MENTION)].filter(([all]) => all[0] !== '/' || all.includes('='))
  const given = Object.entries(config).filter(([name, value]) => name !== 'ssl' && value)
  for (const [name = '', value = ''] of [...written.map(found => found.slice(1)), ...given]) {
    // An explicit `sslmode` decides over the other options that the driver knows, as in libpq.
    if (mode && /^ssl(mode|rootcert|cert|key|negotiation)?$/.test(name) && query.getAll(name).includes(value)) continue
    if (!requestsTls(name, String(value), isEncrypted)) continue
    const effect = isEncrypted ? "not verify the server's certificate" : 'connect without TLS'
    throw new ConfigurationError(`the driver would ignore the option "${name}" as it is written, and ${effect}; ${ADVICE}`)
  }
  if (inUrl === undefined && config.ssl === undefined) refuseVariables(env)
}

/** `undefined`: the URL leaves it open. */
function isEncryptedBy(query: URLSearchParams, mode: string | undefined): boolean | undefined {
  if (mode) return mode !== 'disable'
  if (['sslcert', 'sslkey', 'sslrootcert'].some(name => query.get(name))) return true
  const ssl = query.getAll('ssl').at(-1)
  if (ssl !== undefined) return ssl !== '0' && ssl !== ''
  return query.get('sslnegotiation') === 'direct' || undefined
}

function requestsTls(name: string, value: string, isEncrypted: boolean): boolean {
  if (/^channel[_-]?binding$/i.test(name)) return !isEncrypted && /require/i.test(value)
  if (!(NAME.test(name) || /^encrypt$/i.test(name)) || DECLINES.test(value)) return false
  if (/negotiation/i.test(name)) return !isEncrypted && /direct/i.test(value)
  // An empty value comes from a template whose variable is not set.
  if (value === '' && name.toLowerCase().startsWith('ssl') && name.length > 3) return false
  return !isEncrypted || /verify[-_](ca|full|identity)|strict/i.test(value) || /(ca|root[_-]?cert)$/i.test(name)
}

/** Call it only if the driver would connect without TLS. */
function refuseVariables({ PGSSLMODE: mode, PGREQUIRESSL, PGSSLROOTCERT, PGCHANNELBINDING }: NodeJS.ProcessEnv): void {
  if (mode?.trim()) {
    if (DECLINES.test(mode.trim())) return
    const expected = 'expected disable, require, verify-ca or verify-full, in lower case and without quotes or spaces'
    throw new ConfigurationError(`PGSSLMODE is ${JSON.stringify(mode)}, so the driver would connect without TLS; ${expected}`)
  }

  const requests = {
    PGREQUIRESSL: PGREQUIRESSL?.startsWith('1'),
    PGSSLROOTCERT: PGSSLROOTCERT?.trim() === 'system',
    PGCHANNELBINDING: /require/i.test(PGCHANNELBINDING ?? ''),
  }

  const name = Object.entries(requests).find(([, isRequest]) => isRequest)?.[0]
  if (name !== undefined)
    throw new ConfigurationError(`the driver would ignore ${name}, and connect without TLS; set PGSSLMODE=verify-full`)
}
