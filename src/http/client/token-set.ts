/** The set of tokens that a client holds. This file uses no Node module, because browsers load it. */
import type { TokenContent } from '../../modes/sessions/token/layout.ts'
import {
  isIncluded,
  isMark,
  isTokenText,
  listItems,
  MAX_TOKENS,
  NAME_LENGTH,
  readToken,
  sameAudience,
  tokenName,
  UNCERTAIN_PREFIX,
} from '../protocol/carrier.ts'

/** The part of the Web Storage API that is used here. `localStorage` has it. */
export interface TokenStorage {
  readonly length: number
  key(index: number): string | null
  getItem(key: string): string | null
  setItem(key: string, value: string): void
  removeItem(key: string): void
}

/**
 * The client's tokens; `carrier.ts` explains why there are several. Their number is limited.
 *
 * Each token is stored under its own key, so that tabs with a common storage do not overwrite each other's
 * tokens. If the storage fails, the tokens stay in memory, and requests work as before.
 */
export class TokenSet {
  readonly #tokens = new Map<string, string>()
  readonly #storage: TokenStorage | undefined
  readonly #prefix: string
  readonly #random: () => number

  /** `prefix` begins the keys in the storage. `random` returns numbers in [0, 1), to name marks for dropped tokens. */
  constructor(storage: TokenStorage | undefined, prefix: string, random: () => number = Math.random) {
    this.#storage = storage
    this.#prefix = `${prefix}.`
    this.#random = random
  }

  /** All tokens, the oldest first as far as is known. At most {@link MAX_TOKENS}. */
  all(): readonly string[] {
    this.#attempt(storage => {
      for (let i = 0; i < storage.length; i++) {
        const key = storage.key(i)
        const token = key?.startsWith(this.#prefix) ? storage.getItem(key) : null
        if (token !== null && isTokenText(token)) this.#tokens.set(tokenName(token), token)
      }
    })
    this.#shrink()
    return [...this.#tokens.values()]
  }

  /**
   * Updates the set by a response's two token headers: the tokens to add, and the names of the tokens to remove.
   * Ignores items that are not tokens.
   */
  update(added: string | null, replacedNames: string | null): void {
    for (const token of listItems(added)) if (isTokenText(token)) this.#add(token)
    for (const name of listItems(replacedNames)) this.#remove(name)
    this.#shrink()
  }

  #add(token: string): void {
    const name = tokenName(token)
    this.#tokens.set(name, token)
    this.#attempt(storage => storage.setItem(this.#prefix + name, token))
  }

  #remove(name: string): void {
    this.#tokens.delete(name)
    this.#attempt(storage => storage.removeItem(this.#prefix + name))
  }

  /** Drops tokens until at most {@link MAX_TOKENS} are left. */
  #shrink(): void {
    if (this.#tokens.size < 2) return
    this.#dropIncluded()
    if (this.#tokens.size <= MAX_TOKENS) return
    // No token includes another one, so the oldest must go. A mark (`uncertain-<name>`) takes their place and makes the
    // session uncertain. The mark gets a new name each time. So the answer to a request with an earlier mark does not
    // remove it.
    const marks = [...this.#tokens.values()].filter(isMark)
    const rest = [...this.#tokens.values()].filter(text => !isMark(text))
    for (const text of [...marks, ...rest.slice(0, rest.length - MAX_TOKENS + 1)]) this.#remove(tokenName(text))
    this.#add(UNCERTAIN_PREFIX + this.#random().toString(36).slice(2).padEnd(NAME_LENGTH, '0').slice(0, NAME_LENGTH))
  }

  /** Drops each token that another one includes. */
  #dropIncluded(): void {
    const contents = new Map([...this.#tokens].map(([name, token]) => [name, readToken(token)]))
    for (const [name, content] of [...contents]) {
      if (![...contents].some(([other, candidate]) => other !== name && includesToken(candidate, content))) continue
      contents.delete(name)
      this.#remove(name)
    }
  }

  #attempt(use: (storage: TokenStorage) => void): void {
    if (this.#storage === undefined) return
    try {
      use(this.#storage)
    } catch {
      // The storage is full, or the user's settings forbid it. The tokens are in memory all the same.
    }
  }
}

function includesToken(stays: TokenContent | undefined, old: TokenContent | undefined): boolean {
  return stays !== undefined && old !== undefined && sameAudience(stays, old) && isIncluded(old, stays)
}
