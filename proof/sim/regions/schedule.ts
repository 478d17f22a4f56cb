/**
 * The schedule of a world with several regions that take writes. As with the other schedules, a seed determines all of it
 * before the run, and any part of the steps can run alone.
 */
import type { Guarantee } from '../../../src/core/position/guarantee.ts'

export interface RegionSchedule {
  readonly seed: number
  readonly world: RegionsPlan
  /** All steps, ordered by time. */
  readonly steps: readonly RegionStep[]
  /** The time after the last step. Then everything is repaired, and the travellers read a last time. */
  readonly endMs: number
}

export interface RegionsPlan {
  /** The world in one line of text. */
  readonly summary: string
  readonly regions: readonly RegionPlan[]
  readonly travellers: readonly TravellerPlan[]
  /** Whether other regions get a commit only when the standbys have it. Otherwise they may skip commits after a failover. */
  readonly waitsForStandbys: boolean
  /** Set if each process has an authority for its own region: the authority's trouble during a failover. */
  readonly authority?: 'slow' | 'fails' | 'hangs' | undefined
}

/** A region: a primary with its standbys, and one process of the application. */
export interface RegionPlan {
  readonly name: string
  /** The first one is the primary. */
  readonly servers: readonly string[]
  /** The shortest travel time of a message from another region, in ms. */
  readonly distanceMs: number
  readonly lostWrites: 'error' | 'reissue'
  readonly failoverWaitMs?: number
  /** The error of the process's wall clock; below, the speed of its clocks. */
  readonly wallOffsetMs: number
  readonly rate: number
  readonly pollIntervalMs: number
}

/** A user. Each has one key, which nobody else writes. */
export interface TravellerPlan {
  readonly id: string
  readonly guarantee: Guarantee
}

export type RegionStep = VisitStep | RegionFaultStep

/** One request. A traveller's next request waits for the answer. */
export interface VisitStep {
  readonly kind: 'visit'
  readonly at: number
  readonly traveller: number
  readonly region: number
  /** `follow`: reads the key of another traveller. `update`: reads and writes the traveller's own key in one transaction. */
  readonly action: 'read' | 'write' | 'update' | 'follow'
  /** Whether the traveller has a new device from now on, which has no token. */
  readonly newDevice: boolean
}

export interface RegionFaultStep {
  readonly kind: 'fault'
  readonly at: number
  readonly fault: RegionFault
}

/** Each fault repairs itself after `ms`. */
export type RegionFault =
  | { readonly name: 'cut'; readonly between: RegionPair; readonly ms: number }
  | { readonly name: 'slow-link'; readonly between: RegionPair; readonly delayMs: number; readonly ms: number }
  /** One region stops taking over the commits of the other. */
  | { readonly name: 'pause'; readonly between: RegionPair; readonly ms: number }
  | { readonly name: 'standby-behind'; readonly region: number; readonly ms: number }
  | { readonly name: 'crash'; readonly region: number; readonly ms: number }
  /** The standbys get no more log. After `behindMs` the primary dies, and a standby is promoted. */
  | { readonly name: 'failover'; readonly region: number; readonly behindMs: number; readonly ms: number }
  | { readonly name: 'router-restart'; readonly region: number }
  | { readonly name: 'clock-jump'; readonly region: number; readonly byMs: number }

export type RegionPair = readonly [from: number, to: number]
