import type { Server } from '../simulated/server.ts'
import type { Version } from '../simulated/wal.ts'

/**
 * Lost asynchronous commits that Tidemark cannot detect. The server acknowledged the commit before it was on disk, crashed, and
 * came back *on the same timeline*. Other records then get the same positions, so the positions do not reveal the loss. This is a
 * documented limit of asynchronous commits (ARCHITECTURE.md, rule 2). If a promotion begins a new timeline instead, Tidemark
 * reports the loss.
 */
export class SilentLosses {
  readonly #atRisk = new Map<string, { readonly end: number; readonly values: readonly string[] }>()
  readonly #lost = new Set<string>()
  /** The highest position ever written on each timeline. */
  readonly #ends = new Map<number, number>()
  /** The parts of logs that crashes have taken. */
  readonly #taken: { readonly timeline: number; readonly after: number; readonly upTo: number }[] = []
  readonly #refills = new Set<string>()

  /** Call this before a crash. Records the commits that are not on disk. */
  crashes({ id, recovering, wal, flushed }: Server): void {
    if (recovering) return
    const tail = wal.records.slice(wal.countUpTo(flushed))
    const values = tail.flatMap(({ versions }) => versions.map(({ key, value }) => `${key} ${value}`))
    this.#atRisk.set(id, { end: wal.insertPosition, values })
  }

  /** Call this after the restart. The commits are lost if the server goes on as the primary. */
  comesBack({ id, recovering, wal: { timeline, end } }: Server): void {
    const atRisk = this.#atRisk.get(id)
    this.#atRisk.delete(id)
    if (recovering || atRisk === undefined) return
    for (const version of atRisk.values) this.#lost.add(version)
    this.#ends.set(timeline, Math.max(atRisk.end, this.#ends.get(timeline) ?? 0))
    this.#taken.push({ timeline, after: end, upTo: atRisk.end })
  }

  /**
   * Writes until the log is as long as it once was. A session with a position in the lost part waits for the log to reach that
   * position, and reads from the primary meanwhile. Without new writes, its fence would never open, and that is no defect. This
   * writes no more than needed, so that other fences that stay closed are still found.
   */
  fill(primary: Server): void {
    const { wal } = primary
    const end = this.#ends.get(wal.timeline) ?? 0
    while (wal.insertPosition < end) primary.checkpoint()
    for (const record of wal.records) {
      const isTaken = this.#taken.some(
        ({ timeline, after, upTo }) => timeline === record.timeline && after < record.end && record.end <= upTo,
      )
      if (isTaken) for (const { key, value } of record.versions) this.#refills.add(`${key} ${value}`)
    }
  }

  /** Whether a write has got a position that the log had already reached before a crash. Known after {@link fill}. */
  isRefill(key: string, value: string): boolean {
    return this.#refills.has(`${key} ${value}`)
  }

  /** Counts a commit as lost in a way that nobody can tell. */
  add(versions: readonly Version[]): void {
    for (const { key, value } of versions) this.#lost.add(`${key} ${value}`)
  }

  get size(): number {
    return this.#lost.size
  }

  has(key: string, value: string | null): boolean {
    return this.#lost.has(`${key} ${value}`)
  }
}
