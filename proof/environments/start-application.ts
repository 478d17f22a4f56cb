/** A tracer and a version of Node apply to a whole process, so the application of each environment has its own. */
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import type { Environment } from './environments.ts'
import { stackManifest } from './programs.ts'

const ROOT = join(import.meta.dirname, '..', '..')

export interface Call {
  readonly id: number
  readonly method: string
  readonly args: readonly unknown[]
}

export interface Reply {
  readonly id: number
  readonly value?: unknown
  readonly error?: string
}

export interface Application<T> {
  /** Calls the object in the other process. If that process ends, every call rejects with its error output. */
  readonly remote: T
  stop(): Promise<void>
}

export interface ApplicationCode {
  /** Relative to the project's root. */
  readonly module: string
  /** All methods of this class are asynchronous, and take and return plain data. */
  readonly className: string
}

export async function startApplication<T extends object>(
  environment: Environment,
  { module, className }: ApplicationCode,
): Promise<Application<T>> {
  const { tracer } = environment
  const manifest = tracer === 'none' ? '' : await stackManifest()
  const child = fork(join(import.meta.dirname, 'application-main.ts'), [join(ROOT, module), className, tracer, manifest], {
    execArgv: [],
    stdio: ['ignore', 'inherit', 'pipe', 'ipc'],
  })

  let output = ''
  child.stderr?.on('data', chunk => (output += chunk))
  const closed = once(child, 'close')

  let lastId = 0
  const waiting = new Map<number, (reply: Reply) => void>()
  child.on('message', (reply: Reply) => waiting.get(reply.id)?.(reply))

  const call = async (method: string, ...args: unknown[]) => {
    const id = ++lastId
    const reply = await new Promise<Reply>(resolve => {
      waiting.set(id, resolve)
      void closed.then(() => resolve({ id, error: `the application has ended:\n${output}` }))
      // Sending fails only if the process has ended.
      child.send({ id, method, args } satisfies Call, () => {})
    })
    waiting.delete(id)

    if (reply.error !== undefined) throw new Error(reply.error)
    return reply.value
  }

  return {
    remote: new Proxy({} as T, { get: (_, method: string) => call.bind(undefined, method) }),
    async stop() {
      child.kill('SIGKILL')
      await closed
    },
  }
}
