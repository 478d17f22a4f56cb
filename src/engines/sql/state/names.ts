/** Names for the kinds of connection state, as `kind:detail`. A name that ends with its colon stands for all of that kind. */

export const TRANSACTION = 'transaction:open'
/** MySQL's `SET TRANSACTION`. Only a BEGIN shows for certain that it has been used up. */
export const NEXT_TRANSACTION = 'other:next-transaction'
/** The session's advisory or named locks, which are counted. */
export const LOCK = 'lock:named'
/** MySQL's `SET NAMES` with the driver's character set, which changes only the collation of literals. Schema tools never undo it. */
export const COLLATION = 'collation:connection'

/** What code that cannot be read may have set. */
export const UNKNOWN_TENANT = 'tenant:unknown'

/** A MySQL variable that a procedure has left beside its rows, such as their total. Most callers want only the rows. */
export const asResult = (name: string): string => name.replace(/^tenant:(?=@)/, 'result:')

/** Whether a statement may rely on this state. It relies on a procedure's result only if it names that variable. */
export const mayRelyOn = (name: string, text = ''): boolean =>
  !name.startsWith('result:') || text.toLowerCase().includes(name.slice('result:'.length))

/** State that may decide whose rows a statement sees. `local` is such a setting for one transaction. */
export const isOfTenant = (name: string): boolean => /^(?:role|tenant|local|result):/.test(name)

export const endsWithTransaction = (name: string): boolean => name === TRANSACTION || name.startsWith('local:')

/** State that is not the same when it is made again, because work may have been done with it. */
export const hasHistory = (name: string): boolean => /^(?:transaction|lock|temporary):/.test(name)

/** State that the same statements make again on any connection. */
export const isRepeatable = (name: string): boolean => /^(?:setting|check|collation):/.test(name)

/** State that a script makes for its own next statements. Nobody means it for all connections, as they may a time zone. */
export const isForScript = (name: string): boolean => /^(?:check|temporary|collation):/.test(name)

/** The client's character set, which schema tools set to the driver's own. */
export const CHARACTER_SET = 'setting:names'

export const includes = (kindOrName: string, name: string): boolean =>
  kindOrName.endsWith(':') ? name.startsWith(kindOrName) : name === kindOrName

/** What a text does to its connection's state. Apply `ends` first. A lock occurs once for each call. */
export interface Changes {
  readonly makes: readonly string[]
  readonly ends: readonly string[]
}

export const NO_CHANGES: Changes = Object.freeze({ makes: [], ends: [] })
export const making = (...makes: string[]): Changes => ({ makes, ends: [] })
export const ending = (...ends: string[]): Changes => ({ makes: [], ends })

export function inSequence(first: Changes, second: Changes): Changes {
  let makes = first.makes
  const ends = [...first.ends]

  for (const end of second.ends) {
    const ownLock = end === LOCK ? makes.indexOf(LOCK) : -1
    makes = ownLock >= 0 ? makes.toSpliced(ownLock, 1) : makes.filter(name => !includes(end, name))
    if (ownLock < 0) ends.push(end)
  }

  return { makes: [...makes, ...second.makes], ends }
}

/** `name` once for each match of the global `pattern`. */
export const namedMatches = (sql: string, pattern: RegExp, name: string): string[] => (sql.match(pattern) ?? []).map(() => name)
