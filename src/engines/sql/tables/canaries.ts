import { type Canary, type CanaryHost, type CanaryOptions, RunningCanary } from './canary.ts'

interface Started {
  readonly options: CanaryOptions
  running: Canary
  isStopped: boolean
}

/** The canaries of one database. They stop when it closes, and start again if an adapter reopens it. */
export class Canaries {
  readonly #started = new Set<Started>()

  /** Throws `ConfigurationError` when an option cannot work. */
  start(host: CanaryHost, options: CanaryOptions): Canary {
    const started = { options, running: new RunningCanary(host, options), isStopped: false }
    this.#started.add(started)

    const stop = async () => {
      started.isStopped = true
      await started.running.stop()
      this.#started.delete(started)
    }
    return { stop, [Symbol.asyncDispose]: stop }
  }

  async close(): Promise<void> {
    await Promise.all([...this.#started].map(({ running }) => running.stop()))
  }

  reopen(host: CanaryHost): void {
    for (const started of this.#started) if (!started.isStopped) started.running = new RunningCanary(host, started.options)
  }
}
