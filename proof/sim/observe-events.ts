import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import type { Events } from '../../src/core/events/events.ts'
import { UNRECORDED } from '../../src/modes/sessions/store/mark-writer.ts'
import type { SimWorld } from './sim-world.ts'

const NAMES = new Map<string, Map<string, string>>()

/** A counter's name, such as `rung wait`. The names are cached: every read needs one, and a look-up with a new string is slow. */
function named(kind: string, what: string): string {
  const names = NAMES.get(kind) ?? new Map<string, string>()
  const name = names.get(what) ?? `${kind} ${what}`
  if (!names.has(what)) NAMES.set(kind, names.set(what, name))
  return name
}

/** Counts the core's events while a world is running. Returns the function that stops this. */
export function observeEvents(world: SimWorld): () => void {
  const { tally } = world
  const listeners: { readonly [K in keyof Events]?: (event: Events[K]) => void } = {
    'tidemark:read': ({ rung, guarantee, reason, tooOld }) => {
      if (reason !== undefined) tally.add(named('reason', reason))
      if (tooOld) tally.add('stuck replica served')
      tally.add(named('rung', rung))
      tally.add(named('guarantee', guarantee))
    },
    'tidemark:failover-wait': ({ state }) => tally.add(`failover wait ${state}`),
    'tidemark:reroute': ({ reason }) => tally.add(`reroute ${reason}`),
    'tidemark:possibly-lost': ({ verdict }) => tally.add(`verdict ${verdict}`),
    'tidemark:acknowledged': ({ reached, skipped = [] }) => {
      tally.add(reached ? 'write acknowledged by a policy' : 'write not acknowledged in time')
      if (skipped.length > 0) tally.add('commit wait: write skipped a replica')
    },
    'tidemark:warning': ({ message }) => {
      if (message === UNRECORDED) world.unmarkedWrites++
    },
    'tidemark:token-rejected': () => {
      world.refusals++
    },
  }
  const entries = Object.entries(listeners) as [string, (event: unknown) => void][]
  const subscribed = entries.map(([name, listener]) => {
    const receive = (message: unknown) => listener(message)
    subscribe(name, receive)
    return () => unsubscribe(name, receive)
  })
  return () => {
    for (const end of subscribed) end()
  }
}
