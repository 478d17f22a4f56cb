/** A program's side of the benchmark: it runs the commands, and measures its own cost. */
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer, type RequestListener } from 'node:http'
import type { AddressInfo } from 'node:net'
import type { Stats } from 'tidemark'
import { inFlight } from '../in-flight.ts'
import type { Arguments, Commands, Cost, Ready } from '../protocol.ts'

interface Database {
  stats(): Stats
}

export const args: Arguments = JSON.parse(process.argv[2]!)

/** A pause between two turns must not let the monitor rest. */
export const AWAKE = { idleAfterMs: 60_000 }
export const SECRET = 'a secret for benchmarks only'

/** `db` is missing in a program without Tidemark. */
export function serveOperation(operation: () => Promise<unknown>, db?: Database): void {
  async function run(count: number): Promise<Cost> {
    const stop = startStopwatch()
    await inFlight(count, operation)
    return stop()
  }

  answerCommands({}, { run, replicaReads: () => countReplicaReads(db) })
}

export async function serveHttp(app: RequestListener, db?: Database): Promise<void> {
  const server = createServer({ keepAliveTimeout: 0 }, app)
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const { port } = server.address() as AddressInfo

  let stop: () => Cost
  const start = () => {
    stop = startStopwatch()
  }
  answerCommands({ port }, { start, stop: () => stop(), replicaReads: () => countReplicaReads(db) })
}

function answerCommands(ready: Ready, commands: Partial<Commands>): void {
  const reply = (value: unknown) => process.send!({ value })

  process.on('disconnect', () => process.exit())
  process.on('message', async ({ command, count }: { command: keyof Commands; count: number }) => {
    reply(await commands[command]!(count))
  })
  reply(ready)
}

function countReplicaReads(db: Database | undefined): number {
  return db?.stats().reads.byRung.replica ?? 0
}

function startStopwatch(): () => Cost {
  const cpuUs = mainThreadUs()
  const startedAt = performance.now()
  return () => ({ wallUs: (performance.now() - startedAt) * 1_000, cpuUs: mainThreadUs() - cpuUs })
}

function mainThreadUs(): number {
  // Linux's figure for a running thread can be a whole tick old. This system call brings it up to date.
  process.cpuUsage()
  return Number.parseInt(readFileSync('/proc/thread-self/schedstat', 'latin1'), 10) / 1_000
}
