/** A child process that ends with the benchmark, and whose output explains an early exit. */
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'

/** No variable of the user's reaches Unleash, so none can point it at another server. No option can turn its telemetry off. */
const ENV = { PATH: process.env.PATH, NODE_ENV: 'production', SEND_TELEMETRY: 'false', CHECK_VERSION: 'false' }
const SHOWN_CHARACTERS = 2_000

export class Program {
  output = ''
  readonly #child: ChildProcess
  /** Rejects when the process has exited, or could not start. */
  readonly #exited: Promise<never>

  constructor(command: string, args: readonly string[]) {
    const child = spawn(command, args, { env: ENV, stdio: ['ignore', 'pipe', 'pipe', 'ipc'] })
    for (const stream of [child.stdout!, child.stderr!]) {
      stream.setEncoding('utf8').on('data', text => {
        this.output += text
        child.emit('output')
      })
    }

    const kill = () => child.kill('SIGKILL')
    process.once('exit', kill)
    this.#child = child
    this.#exited = once(child, 'close').then(() => {
      throw new Error(`${command} ${args[0]} has exited:\n${this.output.slice(-SHOWN_CHARACTERS)}`)
    })
    this.#exited.catch(() => process.off('exit', kill))
  }

  get pid(): number {
    return this.#child.pid!
  }

  async printed(pattern: RegExp): Promise<void> {
    while (!pattern.test(this.output)) await Promise.race([this.#exited, once(this.#child, 'output')])
  }

  async nextMessage<T>(): Promise<T> {
    const [message] = await Promise.race([this.#exited, once(this.#child, 'message')])
    return message
  }

  ask<T>(command: string | object): Promise<T> {
    this.#child.send(command)
    return this.nextMessage()
  }

  async stop(signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
    this.#child.kill(signal)
    await this.#exited.catch(() => {})
  }
}
