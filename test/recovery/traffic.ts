/** The browsers of one application. Their traffic never pauses, because an idle process would reconnect and hide a stuck state. */
import { setTimeout as sleep } from 'node:timers/promises'
import { PATIENCE_MS } from '../support/patience.ts'
import { until } from '../support/until.ts'
import type { Application } from './applications.ts'
import { Browser } from './browser.ts'
import type { Provider } from './provider.ts'

const PAUSE_MS = 500
/** A node that alternates between two servers lets some writes through, so one success proves nothing. */
const WRITES_IN_A_ROW = 3
/** A pool hands out its newest connection first, so only concurrent requests reach the older ones. */
const CROWD = 3
/** The monitor may pause for 15 seconds before it looks for another server behind a name. */
export const RECOVERY_MS = 2 * PATIENCE_MS + 15_000

export class Traffic {
  readonly application: Application
  readonly browsers: Browser[] = []
  readonly #provider: Provider
  /** Browsers that have left during the fault, and return with their cookies after it. */
  readonly #away: Promise<Browser>[] = []
  /** What each browser's last visit has suffered, until it has had a good one. */
  readonly #problems = new Map<Browser, string>()
  #requestsInFlight = 0
  #isStopped = false

  constructor(application: Application, provider: Provider) {
    this.application = application
    this.#provider = provider
  }

  /** Adds a browser that writes and reads until the end, and one that only reads, and so is not held up by the primary. */
  start(): void {
    void this.#keepWriting(this.#newBrowser())
    void this.#keepReading(this.#newBrowser())
  }

  /** Adds a browser that tries to write, reads and leaves. It returns in {@link untilNormal}. */
  visitOnce(): void {
    const browser = this.#newBrowser()
    const visited = this.#counted(browser.write().then(() => browser.read()))
    this.#away.push(visited.then(() => browser))
  }

  /** As {@link visitOnce}, with a write that succeeds. */
  async addAuthor(): Promise<Browser> {
    const browser = this.#newBrowser()
    await until(async () => (await browser.write()) === undefined, `${this.application.name} has saved a note`)

    this.#away.push(Promise.resolve(browser))
    return browser
  }

  /** Waits until writes succeed, and each browser has had a fresh page from a replica. Resolves to the remaining problems. */
  async untilNormal(): Promise<string[]> {
    for (const browser of this.browsers) this.#problems.set(browser, 'a request hangs')
    for (const away of this.#away.splice(0)) void away.then(browser => this.#comeBack(browser))

    return this.#untilNone(() => [...new Set(this.#problems.values())])
  }

  /** Ends the traffic, and waits until no connection is in use. Resolves to the remaining problems. */
  untilIdle(): Promise<string[]> {
    this.stop()

    return this.#untilNone(() => {
      const counts = {
        requests: this.#requestsInFlight,
        statements: this.application.db?.status().reduce((sum, { inFlight }) => sum + inFlight, 0) ?? 0,
        connections: this.application.checkedOut(),
      }
      return Object.entries(counts).flatMap(([what, count]) => (count === 0 ? [] : `${count} ${what} remain active`))
    })
  }

  stop(): void {
    this.#isStopped = true
  }

  async #keepWriting(browser: Browser): Promise<void> {
    let writesInARow = 0
    let lastFailure = 'too few writes have succeeded'

    await this.#repeat(browser, async () => {
      const crowd = this.#problems.has(browser) ? CROWD : 0
      const others = Array.from({ length: crowd }, () => new Browser(this.application, this.#provider))
      const failure = (await Promise.all([browser, ...others].map(each => each.write()))).find(Boolean)

      writesInARow = crowd > 0 && failure === undefined ? writesInARow + 1 : 0
      lastFailure = failure ?? lastFailure
      const firstProblem = await browser.read()

      // Right after a write, the primary may serve the page even on a healthy cluster.
      await sleep(PAUSE_MS)
      if (writesInARow < WRITES_IN_A_ROW) return lastFailure
      return firstProblem && browser.read()
    })
  }

  #keepReading(browser: Browser): Promise<void> {
    return this.#repeat(browser, () => sleep(PAUSE_MS).then(() => browser.read()))
  }

  #comeBack(browser: Browser): Promise<void> {
    const read = () => sleep(PAUSE_MS).then(() => browser.read())
    return this.#repeat(browser, read, () => this.#problems.has(browser))
  }

  async #repeat(browser: Browser, visit: () => Promise<string | undefined>, goesOn = () => true): Promise<void> {
    while (!this.#isStopped && goesOn()) {
      const isAwaited = this.#problems.has(browser)
      const problem = await this.#counted(visit())
      if (!isAwaited) continue

      if (problem === undefined) this.#problems.delete(browser)
      else this.#problems.set(browser, problem)
    }
  }

  async #untilNone(problems: () => string[]): Promise<string[]> {
    const deadline = performance.now() + RECOVERY_MS
    while (problems().length > 0 && performance.now() < deadline) await sleep(50)

    const { name, db } = this.application
    const nodes = db?.status().map(({ role, problem, outOfSync }) => ({ role, problem, outOfSync }))
    const state = JSON.stringify({ nodes, onPrimary: db?.stats().reads.onPrimary })
    return problems().map(problem => `${name}: ${problem} ${state}`)
  }

  #counted<T>(visit: Promise<T>): Promise<T> {
    this.#requestsInFlight++
    return visit.finally(() => this.#requestsInFlight--)
  }

  #newBrowser(): Browser {
    const browser = new Browser(this.application, this.#provider)
    this.browsers.push(browser)
    return browser
  }
}
