/**
 * Stops Tidemark's clock, so that no poll or timeout falls into an operation however slow the machine is.
 * The real clock's methods are still called, because they belong to the cost.
 */
import { setImmediate } from 'node:timers/promises'
import pg from 'pg'
import { systemClock } from 'tidemark/engine'

interface Alarm {
  readonly dueAt: number
  ring(): void
}

type Client = pg.Client & { readonly readyForQuery?: boolean }

const NEVER_MS = 2 ** 31 - 1
const STEP_MS = 100

const alarms = new Set<Alarm>()
const clients = new Set<Client>()
let nowMs = 1_000
let onAnswer = () => {}

export function stopTime(): void {
  const { now, setTimer } = systemClock

  systemClock.now = () => {
    now()
    return nowMs
  }

  systemClock.setTimer = (callback, delayMs, options) => {
    const real = setTimer(callback, NEVER_MS, options)
    const alarm = { dueAt: nowMs + delayMs, ring: callback }
    alarms.add(alarm)
    return {
      cancel() {
        real.cancel()
        alarms.delete(alarm)
      },
    }
  }

  watchClients()
}

/** Lets `ms` pass. After each step, the servers get all the time that they need to answer. */
export async function advance(ms: number): Promise<void> {
  for (let left = ms; left > 0; left -= STEP_MS) {
    nowMs += Math.min(left, STEP_MS)
    for (const alarm of [...alarms]) {
      if (alarm.dueAt <= nowMs && alarms.delete(alarm)) alarm.ring()
    }
    await untilAnswered()
  }
}

/** Resolves when no connection is logging in or running a statement. It does not poll, since that would allocate. */
export async function untilAnswered(): Promise<void> {
  await setImmediate()
  while ([...clients].some(client => !client.readyForQuery)) {
    await new Promise<void>(resolve => {
      onAnswer = resolve
    })
    await setImmediate()
  }
}

function watchClients(): void {
  pg.Client.prototype.connect = new Proxy(pg.Client.prototype.connect, {
    apply(connect, client: Client, args) {
      clients.add(client)
      client.connection.on('readyForQuery', () => onAnswer())
      client.connection.on('end', () => {
        clients.delete(client)
        onAnswer()
      })
      return Reflect.apply(connect, client, args)
    },
  })
}
