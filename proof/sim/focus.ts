import type { Fault, Schedule, World } from './schedule.ts'

/** Selects the seeds that can show a defect at all. Other seeds are skipped. */
export interface Focus {
  /** Only the worlds with several regions are played. They need no other condition. */
  readonly regions?: boolean
  /** Only the worlds with commit wait are played. They need no other condition either. */
  readonly commitWait?: boolean
  /** Only the worlds with shared writes are played. They need no other condition either. */
  readonly sharedWrites?: boolean
  readonly world?: Partial<Pick<World, 'quorums' | 'asyncCommit' | 'model'>>
  /** The servers number their commits. `gaps`: replicas also apply them out of order. Default: they have one log. */
  readonly numbered?: true | 'gaps'
  readonly nodes?: number
  /** Some router uses a balanced address. */
  readonly balanced?: boolean
  readonly latePositions?: boolean
  /** Some device asks for monotonic reads. */
  readonly monotonic?: boolean
  /** Whether there is a token store. */
  readonly store?: boolean
  /** Some reads have the guarantee `latest`. `by table`: routers may read the log. `plain`: they may not. */
  readonly latest?: 'plain' | 'by table'
  /** Some requests are pages (`request-pages.ts`). */
  readonly pages?: true
  /** Some actions run in copies of their session (`copies.ts`). */
  readonly copies?: true
  /** Faults that must all happen. */
  readonly faults?: readonly Fault['name'][]
}

export function isInFocus({ world, steps }: Schedule, focus: Focus): boolean {
  const { faults = [], nodes, balanced, latePositions, monotonic, store } = focus
  if (Object.entries(focus.world ?? {}).some(([name, value]) => world[name as keyof World] !== value)) return false
  if ((focus.numbered === undefined) !== (world.numbered === undefined)) return false
  if (focus.numbered === 'gaps' && world.numbered?.gapChance === 0) return false
  if (nodes !== undefined && world.nodes.length !== nodes) return false
  if (balanced && !world.routers.some(router => router.balanced)) return false
  if (latePositions && world.positionLagMs < 1) return false
  if (monotonic && !world.devices.some(({ guarantee }) => guarantee === 'monotonic-reads')) return false
  if (focus.latest !== undefined && world.latest?.byTable !== (focus.latest === 'by table')) return false
  if (focus.pages && !steps.some(({ kind }) => kind === 'request-page')) return false
  if (focus.copies && !steps.some(step => step.kind === 'request' && step.actions.some(({ copy }) => copy))) return false
  if (store !== undefined && (world.store !== undefined) !== store) return false
  return faults.every(name => steps.some(step => step.kind === 'fault' && step.fault.name === name))
}
