/** The process of app.ts, as the benchmark sees it. */
import { dirname, join } from 'node:path'
import { Mix } from '../mix.ts'
import type { ReadCounts } from '../modes.ts'
import type { Accounts } from '../prepare.ts'
import { Program } from '../program.ts'
import type { Servers } from '../servers.ts'
import type { Variant } from '../setup.ts'
import { flagStates, tidyUp } from '../turn.ts'
import type { AppConfig, Command } from './protocol.ts'
import type { Sizes } from './result.ts'

export interface Stage {
  readonly servers: Servers
  readonly accounts: Accounts
  readonly sizes: Sizes
  readonly rate: number
  readonly progress: (text: string) => void
}

export interface Application {
  readonly pid: number
  /** Each variant has its own clients, so that it sees only its own cookies. */
  readonly mixes: readonly Mix[]
  ask(command: Command): Promise<ReadCounts>
}

/** Starts one process with all these variants, runs `work`, and ends the process. */
export async function withApplication<T>(
  { servers, accounts }: Stage,
  variants: readonly Variant[],
  work: (application: Application) => Promise<T>,
): Promise<T> {
  await tidyUp(servers)
  const flags = await flagStates(servers)

  const { build } = variants[0]!
  const config: AppConfig = { primary: servers.primary.url, replica: servers.replica.url, variants }
  const program = new Program(process.execPath, [join(dirname(build.app), 'cost/app.ts'), JSON.stringify(config)])
  try {
    const port = await program.nextMessage<number>()
    const mixes = variants.map(() => new Mix(port, accounts, flags))
    return await work({ pid: program.pid, mixes, ask: command => program.ask(command) })
  } finally {
    await program.stop()
  }
}
