import type * as fc from 'fast-check'

/**
 * A failure.
 *
 * - `accepted`: a forged input had an effect, a statement that counts as a read has written, or the proxy's answer differs.
 * - `crash`: an undeclared error.
 * - `wait`: the case took too long, or made another client wait.
 */
export interface Finding {
  readonly kind: 'accepted' | 'crash' | 'wait'
  /** What happened. */
  readonly message: string
}

/** A part of Tidemark that takes input from outside, with the rules for bad input. */
export interface Target<Case = unknown> {
  readonly name: string
  readonly cases: fc.Arbitrary<Case>
  /** Runs one case. Any exception counts as a crash. */
  check(input: Case): Finding | undefined | Promise<Finding | undefined>
  /** Shrinks the case that has just failed, in place of fast-check. Resolves to the finding of the small case. */
  reduce?(input: Case): Promise<Finding | undefined>
  /** How many turns this target gets when others get one. More than 1 for targets with slow cases. Default 1. */
  readonly turns?: number
  /** The most CPU time of a case, in milliseconds. More is a `wait`. Default: no limit except the deadline. */
  readonly cpuBoundMs?: number
  /** The most time of a case, in milliseconds. More is a `wait`. */
  readonly deadlineMs: number
  /** The number of answers of each kind. They show whether the cases reach the intended code. */
  readonly seen: Tally
  close(): Promise<void>
}

/** Counts by name. */
export class Tally {
  readonly counts: Record<string, number> = {}

  count(name: string, times = 1): void {
    if (times > 0) this.counts[name] = (this.counts[name] ?? 0) + times
  }
}

/** Opens a target. Returns `undefined` if a package that it needs is not installed. */
export interface TargetSource {
  readonly name: string
  open(): Promise<Target | undefined>
}
