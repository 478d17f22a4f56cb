/** One user of an application. It remembers its acknowledged writes, and compares every page with them. */
import type { Application, Request, Response } from './applications.ts'
import type { Provider } from './provider.ts'

let lastAuthor = 0

export class Browser {
  readonly author = ++lastAuthor
  /** The acknowledged notes that a page has lacked, although it claimed to be fresh. */
  readonly missed = new Set<number>()
  hasHeardOfLoss = false
  readonly #application: Application
  readonly #provider: Provider
  readonly #cookies = new Map<string, string>()
  /** The acknowledged notes since the last report of a loss. */
  #saved: number[] = []
  #lastNote = 0

  constructor(application: Application, provider: Provider) {
    this.#application = application
    this.#provider = provider
  }

  /** Saves a note, every other one in a transaction. Resolves to the problem, if there is one. */
  async write(): Promise<string | undefined> {
    const id = ++this.#lastNote
    const insert = `INSERT INTO notes VALUES (${this.author}, ${id})`

    const { rows, error } = await this.#send('POST', id % 2 === 0 ? ['BEGIN', insert, 'COMMIT'] : [insert])
    if (rows === undefined) return `a write fails with ${error}`

    this.#saved.push(id)
    return undefined
  }

  /** Loads a page. Resolves to the problem, unless it is a fresh page from a replica. */
  async read(): Promise<string | undefined> {
    const { rows, error, freshness } = await this.#send('GET', [this.#provider.pageSql(this.author)])
    if (rows === undefined) return `a read fails with ${error}`
    if (freshness !== 'fresh') return `a page is ${freshness}`

    const shown = new Set(rows.map(({ id }) => id))
    for (const id of this.#saved) if (!shown.has(id)) this.missed.add(id)

    const isFromPrimary = rows[0]!.server === this.#provider.primaryPort
    return isFromPrimary && this.#application.db !== undefined ? 'the primary serves a page' : undefined
  }

  async #send(method: Request['method'], statements: readonly string[]): Promise<Response> {
    const response = await this.#application
      .serve({ method, statements, cookies: this.#cookies })
      .catch((error): Response => ({ error, freshness: 'fresh' }))

    if (response.freshness === 'possibly-lost') {
      this.hasHeardOfLoss = true
      this.#saved = []
    }
    return response
  }
}
