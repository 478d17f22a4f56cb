/** One program in its own process, as the benchmark sees it. */
import { type ChildProcess, fork } from 'node:child_process'
import { once } from 'node:events'
import { Agent, get, type IncomingMessage } from 'node:http'
import { text } from 'node:stream/consumers'
import type { Build } from './baseline.ts'
import { inFlight } from './in-flight.ts'
import { type Arguments, type Commands, type Cost, type Ready, ROWS } from './protocol.ts'
import type { Workload } from './workloads.ts'

/** V8 resizes its heap and drops code by the wall clock, so each process would otherwise end up in a different state. */
const STEADY_HEAP = ['--min-semi-space-size=16', '--max-semi-space-size=16', '--no-memory-reducer', '--no-flush-bytecode']

export class Variant {
  /** The mode, and the version of a baseline. */
  readonly name: string
  /** The cost per operation in each round so far. */
  readonly rounds: Cost[] = []
  readonly #child: ChildProcess
  readonly #exited: Promise<unknown>
  readonly #ready: Promise<Ready>
  readonly #agent = new Agent({ keepAlive: true })
  #requests = 0

  constructor({ program, operation }: Workload, mode: string, [primary, ...replicas]: readonly string[], build: Build) {
    const args: Arguments = { mode, operation, primary: primary!, replicas }
    this.name = build.version === undefined ? mode : `${mode} (${build.version})`
    this.#child = fork(new URL(`${program}.ts`, build.programs), [JSON.stringify(args)], { execArgv: STEADY_HEAP })
    this.#exited = once(this.#child, 'exit')
    this.#ready = this.#nextMessage()
  }

  /** Runs `count` operations, and returns their total cost. */
  async run(count: number): Promise<Cost> {
    const { port } = await this.#ready
    if (port === undefined) return this.#send('run', count)

    await this.#send('start')
    await inFlight(count, () => this.#request(port))
    return this.#send('stop')
  }

  replicaReads(): Promise<number> {
    return this.#send('replicaReads')
  }

  async stop(): Promise<void> {
    this.#agent.destroy()
    this.#child.kill()
    await this.#exited
  }

  async #request(port: number): Promise<void> {
    const request = get({ host: '127.0.0.1', port, path: `/${this.#requests++ % ROWS}`, agent: this.#agent })
    const [response] = (await once(request, 'response')) as [IncomingMessage]
    const body = await text(response)
    if (response.statusCode !== 200) throw new Error(`${this.name}: ${body}`)
  }

  #send<C extends keyof Commands>(command: C, count?: number): Promise<Awaited<ReturnType<Commands[C]>>> {
    this.#child.send({ command, count })
    return this.#nextMessage()
  }

  async #nextMessage<T>(): Promise<T> {
    const failed = this.#exited.then(() => Promise.reject(new Error(`the process of '${this.name}' has ended`)))
    const [{ value }] = await Promise.race([once(this.#child, 'message'), failed])
    return value
  }
}
