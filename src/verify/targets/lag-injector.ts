/** Makes the replicas of a running cluster lag, and restores them. */
import type { ReplicaControl, ToolEngine, VerifiedNode } from '../engines/tool-engine.ts'
import { VerifyError } from '../errors.ts'
import type { LagControl } from './target.ts'

export class LagInjector implements LagControl {
  readonly #replicas: ReadonlyMap<string, ReplicaControl>
  readonly #touched = new Set<string>()

  /**
   * Reads the state of the replicas, and changes nothing yet. Throws {@link VerifyError} if the database user may not
   * make them lag.
   */
  static async open(nodes: readonly VerifiedNode[], engine: ToolEngine): Promise<LagInjector> {
    const replicas = new Map<string, ReplicaControl>()
    for (const node of nodes) {
      const replica = await engine.replicaControl(node)
      // A replica that was already paused stays paused: that is more lag than any delay.
      if (replica !== undefined && !replica.wasPaused) replicas.set(node.name, replica)
    }
    return new LagInjector(replicas)
  }

  private constructor(replicas: ReadonlyMap<string, ReplicaControl>) {
    this.#replicas = replicas
  }

  async delay(node: string, ms: number): Promise<void> {
    await this.#touch(node)?.delay(ms)
  }

  async pause(node: string): Promise<void> {
    await this.#touch(node)?.pause()
  }

  async resume(node: string): Promise<void> {
    await this.#touch(node)?.resume()
  }

  get changed(): readonly string[] {
    return this.#changedReplicas().map(([name, { changes }]) => `${name}: ${changes}`)
  }

  /** Restores all replicas. If it cannot, it throws {@link VerifyError} with the statements to run by hand. */
  async close(): Promise<void> {
    const problems = await Promise.all(
      this.#changedReplicas().map(([name, replica]) =>
        replica.restore().catch((error: unknown) => {
          const reason = error instanceof Error ? error.message : String(error)
          return `${name} could not be restored (${reason}). Run there, as a superuser: ${replica.byHand}`
        }),
      ),
    )
    const left = problems.filter(problem => problem !== undefined)
    if (left.length > 0) throw new VerifyError(left.join(' '))
  }

  #touch(node: string): ReplicaControl | undefined {
    this.#touched.add(node)
    return this.#replicas.get(node)
  }

  #changedReplicas(): [string, ReplicaControl][] {
    return [...this.#replicas].filter(([name]) => this.#touched.has(name))
  }
}
