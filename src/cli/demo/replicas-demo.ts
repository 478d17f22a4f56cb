/** The demo of one primary with lagging replicas. */

import { SESSION_CACHE } from '../../core/walk/outcome-of.ts'
import type { PresetName } from '../../database/presets.ts'
import type { ToolEngine } from '../../verify/engines/tool-engine.ts'
import { count, duration } from '../format.ts'
import { type Cell, table } from '../table.ts'
import type { Paint } from '../terminal.ts'
import { Backend } from './backend.ts'
import type { Demo, OnceOptions, Report, StartOptions } from './demo.ts'
import { DemoServer } from './demo-server.ts'
import { evaluate, runScenario } from './once.ts'
import { presetTitle } from './policies/presets.ts'
import type { Score } from './policies/scoreboard.ts'

export interface ReplicasDemoOptions extends StartOptions {
  readonly engine: ToolEngine
  readonly replicas: number
  readonly lagMs: number
  readonly preset: PresetName
}

export class ReplicasDemo implements Demo {
  readonly #backend: Backend
  readonly #server: DemoServer

  static async start({ host, port, ...options }: ReplicasDemoOptions): Promise<ReplicasDemo> {
    const backend = await Backend.start(options)
    try {
      const onError = (message: string, error: unknown) => options.onWarning(`${message}: ${error}`)
      return new ReplicasDemo(backend, await DemoServer.listen(backend, { host, port, onError }))
    } catch (error) {
      await backend.close()
      throw error
    }
  }

  private constructor(backend: Backend, server: DemoServer) {
    this.#backend = backend
    this.#server = server
  }

  get url(): string {
    return this.#server.url
  }

  get about(): string {
    return `${count(this.#backend.nodes.length - 1, 'replica')}, ${duration(this.#backend.lagMs)} behind the primary.`
  }

  async runOnce(options: OnceOptions): Promise<Report> {
    await runScenario(this.#server, options)
    const scores = this.#server.scoreboard.scores()
    const { preset, lagMs, nodes } = this.#backend
    const { primary } = this.#backend.clusterOf('tidemark')
    return {
      json: { replicas: nodes.length - 1, lagMs, preset, policies: scores.map(report) },
      table: paint => [
        `${this.about} The policy “latest” is Tidemark’s default, and “tidemark” is sessions: ${presetTitle(preset)}.`,
        '',
        ...scoreTable(scores, paint),
      ],
      verdict: evaluate(scores, primary, preset),
    }
  }

  async close(): Promise<void> {
    await this.#server.close()
    await this.#backend.close()
  }
}

function report(score: Score) {
  const { name, writes, reads, violations, lostWritesReported, failedRequests, primaryReads, p50Ms, p99Ms, writeP50Ms } = score
  const cacheReads = score.readsByNode[SESSION_CACHE] ?? 0
  const replicaReads = reads - primaryReads - cacheReads
  const byNode = { replicaReads, primaryReads, cacheReads }
  return { name, writes, reads, violations, lostWritesReported, failedRequests, ...byNode, p50Ms, p99Ms, writeP50Ms }
}

function scoreTable(scores: readonly Score[], paint: Paint): string[] {
  const titles = ['writes', 'reads', 'missed own write', 'by replicas', 'by primary', 'p50', 'p99', 'write p50']
  const columns = [{ title: 'policy' }, ...titles.map(title => ({ title, align: 'right' as const }))]
  const rows = scores.map((score): Cell[] => {
    const { name, writes, reads, replicaReads, primaryReads } = report(score)
    const served = [replicaReads, primaryReads].map(String)
    return [name, String(writes), String(reads), missed(score), ...served, ...times(score), time(score.writeP50Ms)]
  })
  return table(columns, rows, paint)
}

/** The table cell with the number of reads that missed the reader's own write. */
export function missed({ violations }: Score): Cell {
  return { text: String(violations), style: violations > 0 ? 'red' : 'green' }
}

/** The table cells with the median and the 99th percentile of the read times. */
export function times({ p50Ms, p99Ms }: Score): Cell[] {
  return [p50Ms, p99Ms].map(time)
}

function time(ms: number | null): Cell {
  return ms === null ? '-' : duration(ms)
}
