/**
 * Keeps a session's answers to the query for its settings, so that the same query is not sent for each page.
 *
 * Behind a pooler, an application sends the same DISCARD ALL and SETs again and again. These take only constants. So the same
 * texts lead a session from the same values to the same values, until a reload changes the defaults. No text is
 * interpreted: each value is one that this session has told.
 *
 * A text counts only if it ran alone, outside a transaction block, and without an error. After any other change, the
 * session is asked.
 */
import { createHash } from 'node:crypto'
import type { Settings } from './settings.ts'

const MAX_ANSWERS = 8

const digest = (first: string, more: Buffer | string = '') => createHash('sha256').update(first).update(more).digest('base64')

export class EarlierAnswers {
  readonly #answers = new Map<string, { readonly settings: Settings; readonly key: string }>()
  /** Stands for the last known values, and the texts since. `undefined`: something else may have changed them. */
  #key: string | undefined
  #running: Buffer | undefined
  #hasSet = false

  /** Call it for each request that the primary is about to run. `query`: the request, if it is a text that may count. */
  begin(query: Buffer | undefined): void {
    if (this.#hasSet) this.loseTrack()
    this.#running = query
  }

  /** The request has a SET, a RESET or a DISCARD. */
  noteSet(): void {
    this.#hasSet = true
  }

  loseTrack(): void {
    this.#key = undefined
  }

  clear(): void {
    this.loseTrack()
    this.#answers.clear()
  }

  /** The primary is idle again. Returns the answer that it has given before at this point, if the request has made settings. */
  end(): Settings | undefined {
    const [query, hasSet] = [this.#running, this.#hasSet]
    this.#running = undefined
    this.#hasSet = false
    if (!hasSet) return undefined
    this.#key = this.#key && query && digest(this.#key, query)
    const answer = this.#key === undefined ? undefined : this.#answers.get(this.#key)
    if (answer !== undefined) this.#key = answer.key
    return answer?.settings
  }

  /** The idle session has told these values. */
  add(settings: Settings): void {
    const key = digest(JSON.stringify({ ...settings, values: [...settings.values] }))
    if (this.#key !== undefined) this.#answers.set(this.#key, { settings, key })
    if (this.#answers.size > MAX_ANSWERS) this.#answers.delete(this.#answers.keys().next().value!)
    this.#key = key
  }
}
