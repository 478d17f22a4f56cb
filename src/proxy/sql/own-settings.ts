/** The settings of the proxy itself, and the SQL that a server gets in their place. */
export const GUARANTEE = 'tidemark.guarantee'
export const GUARANTEES: readonly string[] = ['latest', 'commit-wait', 'eventual']
export const COMMIT_WAIT = 'tidemark.commit_wait'
export const LAST = 'tidemark.last'
export const REASONS = 'tidemark.reasons'
export const TOTALS = 'tidemark.totals'
export const TOKEN = 'tidemark.token'

export const SETTABLE: readonly string[] = [GUARANTEE, COMMIT_WAIT, TOKEN]

/** The columns of each SHOW. */
export const COLUMNS = Object.freeze({
  [GUARANTEE]: [GUARANTEE],
  [LAST]: [LAST],
  [TOKEN]: [TOKEN],
  [REASONS]: ['count', 'reason', 'statement', 'time_percent'],
  [TOTALS]: ['count', 'percent', 'server', 'reason', 'meaning', 'time_percent'],
})

export type OwnShow = keyof typeof COLUMNS

export const isOwnShow = (name: string | undefined): name is OwnShow => name !== undefined && Object.hasOwn(COLUMNS, name)

export interface OwnSettings {
  /** The guarantee of a client that asks for none. */
  readonly guarantee: string
}

/** What a text does with these settings: see `Shape`. */
interface OwnUse {
  readonly shows: OwnShow | undefined
  readonly misuses: Misuse | undefined
}

export const MISUSES = Object.freeze({
  [GUARANTEE]: {
    code: '22023',
    message: `invalid value for parameter "${GUARANTEE}"`,
    hint: `Available values: ${GUARANTEES.join(', ')}.`,
  },
  [COMMIT_WAIT]: {
    code: '22023',
    message: `parameter "${COMMIT_WAIT}" requires a Boolean value`,
    hint: 'Set it to on or off.',
  },
  name: {
    code: '42704',
    message: 'the proxy has no such setting',
    hint: `Its settings are ${SETTABLE.join(', ')}.`,
  },
  [TOKEN]: {
    code: '22023',
    message: `parameter "${TOKEN}" cannot be set in this way`,
    hint: `Send SET ${TOKEN} with a string, as a statement of its own, and without LOCAL.`,
  },
})

export type Misuse = keyof typeof MISUSES

/**
 * Makes the settings exist, so that the server can run a SHOW of them among other statements. Beside tokens, a default of
 * `latest` stays empty, as after RESET: only the client's own `latest` overrides them.
 */
export const declaration = ({ guarantee, hasSecret }: OwnSettings & { readonly hasSecret: boolean }): string =>
  `pg_catalog.set_config('${LAST}', 'primary', false), pg_catalog.set_config('${GUARANTEE}',
  coalesce(pg_catalog.current_setting('${GUARANTEE}', true), '${hasSecret && guarantee === 'latest' ? '' : guarantee}'), false)`

/**
 * The text for a server, if it is not the client's. A server must be able to prepare and describe each SHOW. It runs one
 * only where the proxy cannot answer, such as in a request that is open there.
 */
export function textInPlaceOf({ misuses, shows }: OwnUse, { guarantee }: OwnSettings): string | undefined {
  if (misuses !== undefined) {
    // The server raises the error, so that it also aborts the transaction.
    const { code, message, hint } = MISUSES[misuses]
    return `do $$ begin raise '${message}' using errcode = '${code}', hint = '${hint}'; end $$`
  }
  if (shows === undefined) return undefined
  // RESET leaves a custom setting empty.
  const known = `coalesce(nullif(pg_catalog.current_setting('${shows}', true), ''), '${shows === LAST ? 'primary' : guarantee}')`
  // The server has no true answer to the others, so this fails when it runs.
  const value =
    shows === LAST || shows === GUARANTEE ? known : `pg_catalog.current_setting('${shows} in the middle of a request')`
  return `select ${COLUMNS[shows].map(column => `${value} as "${column}"`).join()}`
}

/** The tokens in the text of a SET. `Shape.token` says whether the text has one. */
export function tokensIn(text: string): string[] {
  const value = [...text.matchAll(/token"?\s*(?:=|to)((?:[^';]|'[^']*')*)/gi)].at(-1)?.[1] ?? ''
  const strings = value.match(/'[^']*'/g) ?? [value]
  return strings.flatMap(each => each.split(/[\s,']+/)).filter(Boolean)
}
