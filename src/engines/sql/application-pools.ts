/** Makes the pools that an application gets, and decides in which scope each of them runs a statement. */

import type { Guarantee } from '../../core/position/guarantee.ts'
import { isTokenless } from '../../core/position/guarantee.ts'
import type { Scope } from '../../modes/scope.ts'
import type { Assembly } from './assemble.ts'
import type { DatabaseTypes, PoolKind, PoolParts } from './dialect.ts'
import type { PoolSide } from './options/query-options.ts'
import type { CurrentScope } from './sessions/current-scope.ts'
import { WriteGuard } from './sessions/writes-without-session.ts'
import type { NodeOf } from './statement/sql-types.ts'
import { KINDS, type TwoPools } from './two-pools.ts'

type OwnPoolParts = Pick<PoolParts<never, never>, 'scope'> &
  Partial<Pick<PoolParts<never, never>, 'announce' | 'onEnd' | 'work'>> &
  PoolKind

export class ApplicationPools<T extends DatabaseTypes> {
  readonly #current: CurrentScope<T['session']>
  readonly #twoPools: TwoPools
  readonly #nodes: () => readonly NodeOf<T>[]
  /** The prototype of each pool's parts. */
  readonly #currentParts = Object.defineProperty({}, 'statements', { get: () => this.#assembly.statements })
  // The pools outlive a reopening, so `follow` sets these again.
  writeGuard!: WriteGuard
  #assembly!: Assembly<T>
  #guarantee: Guarantee | undefined

  constructor(current: CurrentScope<T['session']>, twoPools: TwoPools, nodes: () => readonly NodeOf<T>[]) {
    this.#current = current
    this.#twoPools = twoPools
    this.#nodes = nodes
  }

  /** Call it for each opening of the database. */
  follow(assembly: Assembly<T>): void {
    const { config, statements, database } = assembly
    this.#assembly = assembly
    this.#guarantee = config.guarantee
    this.writeGuard = new WriteGuard(
      this.withoutSession === 'primary' ? config.writesWithoutSession : 'allow',
      text => statements.classify(text).statement,
      database.log,
    )
  }

  /** A job may write by what it reads, so commit wait is not enough for it (`modes/sessions/needs/request-needs.ts`). */
  get withoutSession(): Scope {
    return isTokenless(this.#guarantee) ? 'latest' : 'primary'
  }

  /** The read pool opts in, as it does in a request that may write. */
  get #readPoolWithoutSession(): Scope {
    const guarantee = this.#guarantee
    return isTokenless(guarantee) ? guarantee : 'eventual'
  }

  create({ scope, announce, onEnd = async () => {}, work, share, side }: OwnPoolParts): T['pool'] {
    const parts = { nodes: this.#nodes, scope, announce, onEnd, work, share, side }
    return this.#assembly.dialect.createPool(Object.assign(Object.create(this.#currentParts), parts))
  }

  /** `db.primary.pool` or `db.replica.pool`. */
  createForSide(side: PoolSide): T['pool'] {
    return this.createForSessions(() => this.#twoPools.end(side), { ...KINDS[side], work: this.#twoPools.work[side] })
  }

  /** A pool whose statements belong to the current session. */
  createForSessions(onEnd: () => Promise<void>, kind: PoolKind & Pick<OwnPoolParts, 'work'> = {}): T['pool'] {
    const { side } = kind
    const scope = (text?: string) => {
      if (side !== undefined) this.#twoPools.use(side)
      return this.#current.session ?? this.#scopeOutsideSession(side, text, false)
    }
    const announce = (text: string) => void (this.#current.session ?? this.#scopeOutsideSession(side, text, true))
    return this.create({ ...kind, scope, announce, onEnd })
  }

  /** `isAhead`: see `WriteGuard.check`. */
  #scopeOutsideSession(side: PoolSide | undefined, text: string | undefined, isAhead: boolean): Scope {
    const usual = this.withoutSession
    if (this.#current.isInBackground) return usual
    if (side === 'replica') return this.#readPoolWithoutSession

    this.writeGuard.check(text, isAhead)
    return usual
  }
}
