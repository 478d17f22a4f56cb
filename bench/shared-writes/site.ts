/** Two processes of `app.ts`, and their traffic. Editors use the first process, and readers the second. Nobody keeps a token. */
import { type ChildProcess, fork } from 'node:child_process'
import { randomInt } from 'node:crypto'
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Page, Settings } from './app.ts'

export const DOCUMENTS = 20_000
export const READS_PER_SECOND = 50

/** An acknowledged write, and what another user has read at once. `undefined`: that read has failed. */
export interface Edit {
  readonly id: number
  readonly version: number
  readonly page: Page | undefined
}

export interface Traffic {
  readonly edits: readonly Edit[]
  /** Reads of random documents. */
  readonly pages: readonly Page[]
}

let lastVersion = 0

export class Site {
  readonly #children: readonly ChildProcess[]
  readonly #forEditors: string
  readonly #forReaders: string

  static async start(settings: Settings): Promise<Site> {
    const children = [0, 1].map(() => fork(new URL('./app.ts', import.meta.url), [JSON.stringify(settings)]))
    const ended = (child: ChildProcess) => once(child, 'exit').then(() => Promise.reject(new Error('the application has ended')))
    const ports = await Promise.all(children.map(child => Promise.race([once(child, 'message'), ended(child)])))
    return new Site(
      children,
      ports.map(([port]) => port),
    )
  }

  private constructor(children: readonly ChildProcess[], [first, second]: readonly number[]) {
    this.#children = children
    this.#forEditors = `http://127.0.0.1:${first}`
    this.#forReaders = `http://127.0.0.1:${second}`
  }

  async shareAll(): Promise<void> {
    await send('POST', `${this.#forEditors}/share/${DOCUMENTS}`)
  }

  async run(seconds: number, writesPerSecond: number): Promise<Traffic> {
    const [edits, pages] = await Promise.all([
      atRate(writesPerSecond, seconds, () => this.#edit(anyDocument())),
      atRate(READS_PER_SECOND, seconds, () => this.#read(anyDocument())),
    ])
    return { edits, pages }
  }

  stop(): void {
    for (const child of this.#children) child.kill()
  }

  async #edit(id: number): Promise<Edit | undefined> {
    const version = ++lastVersion
    const answer = await send('PUT', `${this.#forEditors}/documents/${id}/${version}`)
    return answer && { id, version, page: await this.#read(id) }
  }

  #read(id: number): Promise<Page | undefined> {
    return send('GET', `${this.#forReaders}/documents/${id}`)
  }
}

const anyDocument = (): number => randomInt(DOCUMENTS) + 1

/** `undefined`: the request has failed, as it may during a failover. */
async function send<T = object>(method: string, url: string): Promise<T | undefined> {
  const response = await fetch(url, { method })
  const body = await response.text()
  return response.ok ? JSON.parse(body) : undefined
}

/** Starts `work` on time, whether or not earlier calls have ended. Resolves to the results of those that have one. */
async function atRate<T>(perSecond: number, seconds: number, work: () => Promise<T | undefined>): Promise<T[]> {
  const calls = Array.from({ length: perSecond * seconds }, (_, i) => sleep((i * 1_000) / perSecond).then(work))
  return (await Promise.all(calls)).filter(result => result !== undefined)
}
