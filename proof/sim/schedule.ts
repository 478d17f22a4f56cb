/**
 * A schedule: everything that a seed determines before the run. It has a fixed world and a list of steps. Any part of the steps
 * can run alone. A schedule is plain data, so that it can be shrunk, compared and printed.
 */

import type { Guarantee } from '../../src/core/position/guarantee.ts'
import type { PresetName } from '../../src/database/presets.ts'
import type { NumberingOptions } from '../simulated/numbered-server.ts'

export interface Schedule {
  readonly seed: number
  readonly world: World
  /** All steps, ordered by time. */
  readonly steps: readonly Step[]
  /** The time after the last step. Then everything is repaired, and the devices read a last time. */
  readonly endMs: number
}

export interface World {
  /** The world in one line of text. */
  readonly summary: string
  readonly nodes: readonly NodePlan[]
  readonly routers: readonly RouterPlan[]
  readonly devices: readonly DevicePlan[]
  readonly keys: readonly string[]
  /** Whether servers acknowledge commits before they are on disk. */
  readonly asyncCommit: boolean
  /** The token store of all routers, if there is one. */
  readonly store: StorePlan | undefined
  /** Readers may see a record up to this many milliseconds before the replay position includes it. */
  readonly positionLagMs: number
  /** Whether quorum reads must show all acknowledged writes. */
  readonly quorums: boolean
  /** Set if some reads have the guarantee `latest`. `byTable`: each key is a table, and routers follow the primary's log. */
  readonly latest?: { readonly byTable: boolean }
  /** Set if all routers have commit wait. `seenAfterMs`: the greatest bound by the slowest clock, in true time. */
  readonly commitWait?: { readonly boundMs: number; readonly seenAfterMs: number }
  /** Set if some writes are shared with other users. */
  readonly sharesWrites?: true
  /** Set if the servers number their commits, as MySQL does. */
  readonly numbered?: Required<NumberingOptions>
  /** Set if the world is kept inside the fault model. */
  readonly model?: ModelPlan | undefined
}

export type ModelPlan = 'with an authority' | 'without an authority'

export interface NodePlan {
  readonly id: string
  readonly region: string
}

/** How the store may fail. `gets`: look-ups fail. `raises`: writes fail, and look-ups work. */
export interface StorePlan {
  /** Like Redis, the store takes no reports of missing positions, and single routers can be cut off from it. */
  readonly isRemote?: boolean
  readonly fails: 'never' | 'gets' | 'raises'
}

export interface RouterPlan {
  readonly region: string | undefined
  /** The name of a preset, or a ladder. */
  readonly strategy: PresetName | readonly RungPlan[]
  readonly writePolicy: PolicyPlan | undefined
  readonly lostWrites: 'error' | 'reissue'
  /** The error of the wall clock; below, the speed of both clocks. */
  readonly wallOffsetMs: number
  readonly rate: number
  readonly pollIntervalMs: number
  /** Default: the router never becomes idle. */
  readonly idleAfterMs?: number
  readonly failoverWaitMs?: number
  /** Whether the router also uses a balanced address, which leads to any server except the first. */
  readonly balanced: boolean
  /** Whether the router may read the servers' record of earlier timelines. */
  readonly readsHistory: boolean
  /** Whether `latest` is the guarantee of the whole database. Default false. */
  readonly isLatest?: boolean
  /** `on demand`: the router may read the log, and the option has its default. Otherwise it may only with the option. */
  readonly latestByTable?: boolean | 'on demand'
  readonly commitWaitMs?: number
}

export type RungPlan =
  | { readonly rung: 'fastest'; readonly maxInFlight: number; readonly turnMs: number; readonly maxLagMs: number }
  | { readonly rung: 'replica'; readonly maxLagMs: number }
  | { readonly rung: 'wait'; readonly budgetMs: number }
  | { readonly rung: 'primary'; readonly maxInFlight: number; readonly turnMs: number }
  | { readonly rung: 'sticky'; readonly to: 'node' | 'region'; readonly maxShare: number }
  | { readonly rung: 'quorum' }
  | { readonly rung: 'sessionCache'; readonly ttlMs: number }
  | { readonly rung: 'stale'; readonly maxLagMs: number }
  | { readonly rung: 'notReady' }

export interface PolicyPlan {
  /** `quorum`, or the target of `appliedOn`. */
  readonly where: string
  readonly timeoutMs: number
  readonly onTimeout: 'error' | 'return'
}

export interface DevicePlan {
  readonly id: string
  /** `undefined`: a visitor without a login. */
  readonly user: string | undefined
  readonly carrier: 'cookie' | 'header'
  readonly guarantee: Guarantee
}

export type Step =
  | RequestStep
  | FaultStep
  | OutsideWriteStep
  | SessionlessReadStep
  | HeldWriteStep
  | PageStep
  | RequestPageStep
  | SharedWriteStep
  | SharedReadStep

/** A write that is shared with the readers of its key's object, and perhaps with `user`. Then `reader` runs. */
export interface SharedWriteStep {
  readonly kind: 'shared-write'
  readonly at: number
  readonly router: number
  readonly key: string
  readonly user: string | undefined
  /** Where `shareWrites` is called. `beside a rollback`: after the write, while its session has a transaction that gives up. */
  readonly how: 'after' | 'transaction' | 'transaction without a session' | 'beside a rollback'
  readonly reader: SharedReadStep
}

/** A read without a token: by `user`, or else by a session that includes the key's object. */
export interface SharedReadStep {
  readonly kind: 'shared-read'
  readonly at: number
  readonly router: number
  readonly key: string
  readonly user: string | undefined
  /** Another object, which the session includes before each read. */
  readonly alsoIncludes: string | undefined
  /** The same session reads once more after this time. */
  readonly againAfterMs: number | undefined
  readonly ladder: readonly RungPlan[] | undefined
}

/** Reads of one session with commit wait, one after the other. Each tries one of `servers` first; a number names a node. */
export interface PageStep {
  readonly kind: 'page'
  readonly at: number
  readonly router: number
  readonly keys: readonly string[]
  readonly pauseMs: number
  readonly servers: readonly ('any' | 'primary' | number)[]
}

/** A GET without a token, which reads the keys several times. */
export interface RequestPageStep {
  readonly kind: 'request-page'
  readonly at: number
  readonly router: number
  readonly keys: readonly string[]
  readonly reads: readonly PageRead[]
}

export interface PageRead {
  /** The index of the only replica that may serve. `undefined`: any. */
  readonly server: number | undefined
  readonly isTransaction: boolean
  readonly pauseMs: number
}

/** A write of a router with commit wait. When it has been answered, the router `reader` reads the keys. */
export interface HeldWriteStep {
  readonly kind: 'held-write'
  readonly at: number
  readonly router: number
  readonly reader: number
  readonly keys: readonly string[]
  /** `rollback`: a transaction that writes, and gives up. `skipped`: a single write that does not wait. */
  readonly how: 'single' | 'transaction' | 'rollback' | 'skipped'
  readonly asyncCommit: boolean
  readonly abortMs: number | undefined
  /** The ladder of the read, instead of the router's. */
  readonly ladder: readonly RungPlan[] | undefined
  /** Before the read, this standby is rebuilt from a copy that was made when the write began. */
  readonly rebuilds?: number
}

/** A write that goes to the primary without a router. */
export interface OutsideWriteStep {
  readonly kind: 'outside-write'
  readonly at: number
  readonly keys: readonly string[]
  readonly asyncCommit: boolean
  /** The transaction stays open for this time. Default: a single statement. */
  readonly openMs?: number | undefined
  /** Whether the open transaction ends with a rollback. Default false. */
  readonly rollsBack?: boolean
}

/** A read with the guarantee `latest`, without a session. */
export interface SessionlessReadStep {
  readonly kind: 'sessionless-read'
  readonly at: number
  readonly router: number
  readonly keys: readonly string[]
  /** The ladder of this read, instead of the router's. */
  readonly ladder: readonly RungPlan[] | undefined
  /** Whether the guarantee is commit wait instead. Default false. */
  readonly hasCommitWait?: boolean
}

/** One request of a device: one session with one to three actions. */
export interface RequestStep {
  readonly kind: 'request'
  /** The earliest start. Unless `parallel`, the request also waits for the answer to the device's previous request. */
  readonly at: number
  readonly device: string
  /** Whether the request comes from a new device of the same user, which sends only this request. */
  readonly newDevice: boolean
  readonly router: number
  readonly parallel: boolean
  readonly actions: readonly ActionPlan[]
  /** The travel time to the router; below, the travel time back. */
  readonly requestMs: number
  readonly responseMs: number
  readonly fate: Fate
  /** A forged token in the request. The router must refuse it. */
  readonly forged: 'altered' | 'cut' | 'of-another-user' | undefined
}

/** What the network does to a request. A doubled response arrives again later, after other responses. */
export type Fate = 'delivered' | 'request-lost' | 'response-lost' | 'response-doubled'

export interface ActionPlan {
  readonly action: 'read' | 'write' | 'transaction' | 'snapshot' | 'cached'
  readonly keys: readonly string[]
  /** Whether the action names the scopes that it touches. */
  readonly scoped: boolean
  /** Whether the read may use the author's own cache. */
  readonly cache: boolean
  /** Whether the server acknowledges the write's commit before it is on disk. */
  readonly asyncCommit: boolean
  /** Whether this action and the next one run at the same time. */
  readonly withNext: boolean
  /** The ladder of this action, instead of the router's. */
  readonly ladder: readonly RungPlan[] | undefined
  /** The caller gives up after this time. */
  readonly abortMs: number | undefined
  /** Whether this read asks for `latest`, whatever its session's guarantee is. Default false. */
  readonly latest?: boolean
  /** The action runs in this copy of the request's session, which is then merged. Default: in the session itself. */
  readonly copy?: Copy
}

/** `fork by token`: only the fork's token is merged. `early fork`: it is made when the request begins, and merges the session. */
export type Copy = 'fork' | 'fork by token' | 'early fork'

export interface FaultStep {
  readonly kind: 'fault'
  readonly at: number
  readonly fault: Fault
}

/** The target of a fault: the primary, or the index of another server. Resolved when the fault begins. */
export type Target = 'primary' | number

/** `crashes`: the process dies. `loses power`: the host disappears without closing its connections. `stops`: a clean shutdown. */
export type Death = 'crashes' | 'loses power' | 'stops'

/** Each fault repairs itself after `ms`. So the cluster recovers after any part of a schedule. */
export type Fault =
  | { readonly name: 'crash'; readonly target: Target; readonly how: Death; readonly behind: number; readonly ms: number }
  /** The primary restarts without its last commits, which replicas may have. Only with numbered commits. */
  | { readonly name: 'lose-tail'; readonly commits: number; readonly ms: number }
  | { readonly name: 'freeze'; readonly target: Target; readonly ms: number }
  | { readonly name: 'cut'; readonly router: number; readonly target: Target; readonly oneWay: boolean; readonly ms: number }
  | { readonly name: 'cut-replication'; readonly target: Target; readonly ms: number }
  | {
      readonly name: 'slow-link'
      readonly router: number
      readonly target: Target
      readonly delayMs: number
      readonly ms: number
    }
  | { readonly name: 'slow-replication'; readonly target: Target; readonly delayMs: number; readonly ms: number }
  | { readonly name: 'delay-replay'; readonly target: Target; readonly delayMs: number; readonly ms: number }
  | { readonly name: 'pause-replay'; readonly target: Target; readonly ms: number }
  /** Each read takes `delayMs` longer, while polls are answered at once. */
  | { readonly name: 'overload'; readonly target: Target; readonly delayMs: number; readonly ms: number }
  /** No replica replays, for so long that routers leave them. */
  | { readonly name: 'stuck-replicas'; readonly ms: number }
  /** Messages break their connections: a request is lost, or its answer. */
  | {
      readonly name: 'lose-answers'
      readonly router: number
      readonly target: Target
      readonly chance: number
      readonly ms: number
    }
  | { readonly name: 'reset'; readonly router: number; readonly target: Target }
  /**
   * Rebuilds a server at the same address from a copy that is `ageMs` old. It catches up after `ms`. `detached`: until then it
   * also has no contact with other servers.
   */
  | { readonly name: 'rebuild'; readonly target: Target; readonly ageMs: number; readonly detached: boolean; readonly ms: number }
  /**
   * The primary dies. After `afterMs`, other servers are promoted, all at once or `inTurn`. With `inTurn`, each one dies before
   * the next is promoted, and the next one never hears of it. The old primary comes back, as a primary or as a standby.
   */
  | {
      readonly name: 'failover'
      readonly promote: readonly number[]
      readonly inTurn: boolean
      readonly afterMs: number
      readonly comesBack: 'as-primary' | 'as-standby'
      readonly ms: number
    }
  /**
   * A standby is promoted by mistake while the primary goes on. The primary may restart meanwhile. No standby follows the stray,
   * and it is rebuilt.
   */
  | { readonly name: 'stray'; readonly promote: number; readonly restarts: boolean; readonly ms: number }
  /**
   * Another node is promoted while the primary goes on. Only some routers see the new primary, and some standbys keep following
   * the old one.
   */
  | {
      readonly name: 'split'
      readonly promote: number
      readonly cutRouters: readonly number[]
      readonly loyal: readonly number[]
      readonly ms: number
    }
  /**
   * The primary dies, and so does its successor after `ms`, before the router has heard of it. One standby stays on the old
   * timeline, where it is `ahead` of the others by so many records.
   */
  | { readonly name: 'unseen-failover'; readonly router: number; readonly ahead: number; readonly ms: number }
  | { readonly name: 'clock-jump'; readonly router: number; readonly byMs: number }
  | { readonly name: 'clock-drift'; readonly router: number; readonly rate: number; readonly ms: number }
  /** No timer of the process fires, and the primary's answers do not arrive. A request may come first afterwards. */
  | { readonly name: 'stop-process'; readonly router: number; readonly ms: number }
  /** Only this router takes a standby off its list. */
  | { readonly name: 'unlist'; readonly router: number; readonly target: number; readonly ms: number }
  /** The primary ends the connection of one entry of commit wait. */
  | { readonly name: 'lose-entry'; readonly nth: number; readonly isTold: boolean }
  /** A server joins for a while. It applies the log `applyDelayMs` later. */
  | { readonly name: 'join'; readonly applyDelayMs: number; readonly ms: number }
  | { readonly name: 'leave'; readonly target: number; readonly ms: number }
  | { readonly name: 'store-fails'; readonly how: 'fails' | 'hangs' | 'slow'; readonly ms: number }
  /** The token store forgets the users and objects with which writes are shared. */
  | { readonly name: 'store-forgets' }
  | { readonly name: 'store-cut'; readonly router: number; readonly how: 'fails' | 'hangs'; readonly ms: number }
  | { readonly name: 'authority-fails'; readonly how: 'fails' | 'hangs' | 'slow'; readonly ms: number }
  | { readonly name: 'cache-fails'; readonly how: 'fails' | 'hangs' | 'forgets'; readonly ms: number }
  | { readonly name: 'router-restart'; readonly router: number }
