/** What one person does with a browser over days, and what happens to the servers meanwhile. It checks what that costs. */
import { expect } from 'vitest'
import { Browser } from './browser.ts'
import { DAY, MINUTE, type Site } from './site.ts'

const STEPS = 10
const PAUSES_MS = [1_000, 20_000, 35_000, 50_000, 61_000, 61_000, 2 * MINUTE, 10 * MINUTE, DAY - MINUTE, 3 * DAY]
/** More concurrent writes than this are a burst, whose exact positions are not kept. */
const MAX_CONCURRENT_WRITES = 4

export class Story {
  readonly browser: Browser
  readonly counts = { pagesAtNoCost: 0, pagesInOutages: 0 }
  /** The steps so far, for the report of a failure. */
  readonly log: string[] = []
  readonly #site: Site
  /** The next read may need the primary's position once: the user is new here, or a write's position is not known. */
  #mayQueryPrimary: boolean
  /** Whether several tokens may wait to be merged into one. */
  #mayMerge = false

  constructor(site: Site) {
    this.#site = site
    this.browser = new Browser(site)
    this.#mayQueryPrimary = site.login !== 'none'
  }

  async run(): Promise<void> {
    const { random } = this.#site
    const hasSockets = random.chance(0.4)
    const steps = [
      ...[this.#page, this.#page, this.#form, this.#parallelWrites, this.#parallelWrites, this.#slowTab, this.#stream],
      ...[this.#pause, this.#pause, this.#pause, this.#lag, this.#restart, this.#switchAccount, this.#outage, this.#calm],
      this.#leaveAfterWrite,
      ...(hasSockets ? [this.#chat, this.#chat, this.#message, this.#message] : []),
    ]

    for (const step of [...Array.from({ length: STEPS }, () => random.pick(steps)), this.#page, this.#calm]) {
      this.log.push(`${step.name} at ${Math.round(this.#site.simulation.now() / 1_000)} s`)
      await step.call(this)
    }
  }

  async #page(): Promise<void> {
    const size = this.#site.random.pick([1, 1, 3, 6])
    await this.#site.writeInBackground()
    await Promise.all(Array.from({ length: size }, () => this.browser.loadPage()))
    this.#mayMerge ||= size > 1
  }

  async #form(): Promise<void> {
    await this.browser.post({ isScoped: this.#site.random.chance(0.3) })
  }

  /** The replicas may stop between two of the writes. */
  async #parallelWrites(): Promise<void> {
    const { random } = this.#site
    const size = random.pick([2, 2, 2, 3, 3, 3, 8, 20])
    const lag = random.chance(0.6) && this.#site.sleep(random.between(20, 100)).then(() => this.#site.pauseReplicas())
    await Promise.all([lag, ...Array.from({ length: size }, () => this.browser.post())])

    this.#mayMerge = true
    if (size > MAX_CONCURRENT_WRITES) this.#noteBurst()
  }

  #noteBurst(): void {
    this.#mayQueryPrimary = true
    this.browser.announce(0)
    // With GTIDs, each restart of the primary begins a timeline.
    this.browser.mayReportLoss = this.#site.hasGtids
  }

  /** One tab's early write is answered after another tab's later one. */
  async #slowTab(): Promise<void> {
    const site = this.#site
    const busyMs = site.random.pick([2_000, 40_000, 100_000])
    const share = site.random.next()
    const whileBusy = async () => {
      await site.pause(busyMs * share)
      if (site.random.chance(0.6)) site.pauseReplicas()
      await this.#form()
      await site.pause(busyMs * (1 - share))
    }

    await this.browser.post({ whileBusy })
    this.#mayMerge = true
  }

  async #stream(): Promise<void> {
    await this.#whileAnnouncing(this.browser.postStreamed())
  }

  async #chat(): Promise<void> {
    await this.#whileAnnouncing(this.browser.openSocket())
    await this.#pause()
    await this.#message()
  }

  /** A concurrent response knows nothing of the announcement. */
  async #whileAnnouncing(announcing: Promise<void>): Promise<void> {
    await Promise.all([announcing, this.#site.random.chance(0.6) && this.browser.post()])
    this.#mayQueryPrimary = true
  }

  async #message(): Promise<void> {
    await this.#site.catchUp()
    await this.browser.loadPage()
    this.#site.pauseReplicas()
    await this.browser.writeOnSocket()
    await this.browser.loadPage()
  }

  async #pause(): Promise<void> {
    await this.#site.pause(this.#site.random.pick(PAUSES_MS))
  }

  async #lag(): Promise<void> {
    this.#site.pauseReplicas()
  }

  async #restart(): Promise<void> {
    await this.#site.restartProcess()
  }

  async #switchAccount(): Promise<void> {
    if (this.browser.user === undefined) return
    if (this.#site.random.chance(0.5)) await this.browser.logOut()

    this.browser.user = this.browser.user === 'ann' ? 'bob' : 'ann'
    this.#mayQueryPrimary = true
  }

  async #leaveAfterWrite(): Promise<void> {
    await this.#site.catchUp()
    await this.browser.loadPage()
    if (this.#site.now > this.browser.announcedUntil + 5_000) this.#mayQueryPrimary = false

    await this.#form()
    await this.#pause()
    await this.#outage()
  }

  /** The primary is down for minutes. A user whose writes have reached the replicas can still read. */
  async #outage(): Promise<void> {
    const site = this.#site
    const isMonotonic = site.guarantee === 'monotonic-reads'
    const hasCaughtUp = site.random.chance(0.7)
    if (hasCaughtUp) await site.catchUp()
    let mustServe = hasCaughtUp && !this.#mayQueryPrimary && site.now > this.browser.announcedUntil

    site.stopPrimary()
    for (const waitMs of [1_000, site.random.pick([10_000, 2 * MINUTE])]) {
      await site.pause(waitMs)
      if (site.random.chance(0.2)) await site.restartProcess()

      // A process that starts or wakes now cannot prove a write, and only an old one is served without proof.
      const isDue = mustServe && site.now > this.browser.changedAt + 35_000
      const { outcome } = await this.browser.loadPage()
      if (isDue) expect(outcome, `a page needs the primary: ${this.browser.lastError}`).toBeDefined()
      if (isDue) this.counts.pagesInOutages++

      // Without a primary, a standby names no timeline, so the position of a monotonic read is not known.
      mustServe &&= !isMonotonic
      this.#mayQueryPrimary ||= isMonotonic
    }

    await site.startPrimary()
    // With GTIDs, a restart renames the positions.
    this.#mayMerge ||= site.hasGtids
  }

  /** Once the replicas have caught up, the user reads from them and gets no new cookie. */
  async #calm(): Promise<void> {
    const site = this.#site
    await site.writeInBackground()
    await site.catchUp()
    if (site.now <= this.browser.announcedUntil) return

    if (this.#mayQueryPrimary || this.#mayMerge) await this.browser.loadPage()
    this.#mayQueryPrimary = this.#mayMerge = this.browser.mayReportLoss = false

    for (const waitMs of [1_000, site.random.pick(PAUSES_MS)]) {
      await site.writeInBackground()
      await site.pause(waitMs)
      const { outcome, setCookies, hadSeveralTokens } = await this.browser.loadPage()

      expect(outcome?.rung, `a page costs a read on the primary: ${outcome?.reason}`).toBe('replica')
      // A monotonic read of newer data needs a new token.
      const mayGetCookie = hadSeveralTokens || site.guarantee === 'monotonic-reads'
      if (!mayGetCookie) expect(setCookies, 'a page costs a cookie').toEqual([])
      this.counts.pagesAtNoCost++
    }
  }
}
