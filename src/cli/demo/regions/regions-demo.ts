/** The demo of three regions that take writes. */
import { count } from '../../format.ts'
import { type Cell, table } from '../../table.ts'
import type { Paint } from '../../terminal.ts'
import type { Demo, OnceOptions, Report, StartOptions } from '../demo.ts'
import type { Score } from '../policies/scoreboard.ts'
import { missed, times } from '../replicas-demo.ts'
import { evaluateJourneys, runJourneys } from './journey.ts'
import { PLACES, REGIONS, REPLICA_LAG_MS, ROUND_TRIPS } from './places.ts'
import { RegionsBackend } from './regions-backend.ts'
import { RegionsServer } from './regions-server.ts'

export class RegionsDemo implements Demo {
  readonly #backend: RegionsBackend
  readonly #server: RegionsServer

  static async start({ host, port, ...options }: StartOptions): Promise<RegionsDemo> {
    const backend = await RegionsBackend.start(options)
    try {
      const onError = (message: string, error: unknown) => options.onWarning(`${message}: ${error}`)
      return new RegionsDemo(backend, await RegionsServer.listen(backend, { host, port, onError }))
    } catch (error) {
      await backend.close()
      throw error
    }
  }

  private constructor(backend: RegionsBackend, server: RegionsServer) {
    this.#backend = backend
    this.#server = server
  }

  get url(): string {
    return this.#server.url
  }

  get about(): string {
    const distances = ROUND_TRIPS.map(({ ends, ms }) => `${ends.map(region => PLACES[region].city).join('–')} ${ms} ms`)
    return `${count(REGIONS.length, 'region')} that take writes. Round trips: ${distances.join(', ')}. Replicas lag by ${REPLICA_LAG_MS} ms.`
  }

  async runOnce(options: OnceOptions): Promise<Report> {
    // The first round opens the connections, each of which takes several trips around the world. It does not count.
    await runJourneys(this.#server.url, { ...options, rounds: 1 })
    this.#server.scoreboard.reset()
    await runJourneys(this.#server.url, options)
    const scores = this.#server.scoreboard.scores()
    return {
      json: { regions: REGIONS, policies: scores.map(report) },
      table: paint => [this.about, '', ...scoreTable(scores, paint)],
      verdict: evaluateJourneys(scores),
    }
  }

  async close(): Promise<void> {
    await this.#server.close()
    await this.#backend.close()
  }
}

function report({ name, reads, violations, localReads, p50Ms, p99Ms }: Score) {
  return { name, reads, violations, localReads, p50Ms, p99Ms }
}

function scoreTable(scores: readonly Score[], paint: Paint): string[] {
  const titles = ['reads', 'missed own write', 'in own region', 'p50', 'p99']
  const columns = [{ title: 'policy' }, ...titles.map(title => ({ title, align: 'right' as const }))]
  const rows = scores.map((score): Cell[] => {
    const local = `${Math.round((100 * score.localReads) / score.reads)} %`
    return [score.name, String(score.reads), missed(score), local, ...times(score)]
  })
  return table(columns, rows, paint)
}
