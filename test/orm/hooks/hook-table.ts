/** The rows of `hooks.long.test.ts`: each way in which an ORM shows the application a connection. */
import type { EventEmitter } from 'node:events'
import { onTestFinished } from 'vitest'
import type { AttachedDatabase, AttachOptions } from '../../../src/orm/attach/contract/options.ts'
import type { Connection } from '../../../src/orm/attach/contract/orm-engine.ts'

/**
 * - `sets up`: what the hook sets on a new connection holds on each server, and after a reset.
 * - `sets tenant`: what the hook sets for its caller holds for that caller's query.
 * - `runs`: the hook is called, and replicas still serve.
 * - `logged`: a warning names the hook.
 * - `refused`: an error names the hook, either that of `attach()` or that of each later query.
 */
export type Verdict = 'sets up' | 'sets tenant' | 'runs' | 'logged' | 'refused'

/** The application's hook. It resolves when its statement, if any, has ended. */
export type Use = (connection: Connection) => Promise<unknown>

export interface Hook<Orm> {
  /** Its last word is the one that the log must have. */
  readonly name: string
  readonly before?: Verdict
  /** `undefined`: the hook cannot be added after `attach()`. */
  readonly after?: Verdict
  /** Whether `habits.ts` runs on this hook too. */
  readonly habits?: boolean
  config?(use: Use): object
  add?(orm: Orm, use: Use): unknown
}

export interface HookTable<Orm> {
  readonly hooks: readonly Hook<Orm>[]
  create(config?: object): Orm | Promise<Orm>
  attach(orm: Orm, options: AttachOptions): Promise<AttachedDatabase>
  query(orm: Orm, text: string): Promise<unknown>
  close(orm: Orm): Promise<unknown>
}

export const always = (verdict: Verdict) => ({ before: verdict, after: verdict })

/** The member at a dotted path, which the ORM's types may hide. */
export function member(root: object, path: string): EventEmitter {
  return path.split('.').reduce((owner, name) => Reflect.get(owner, name), root) as EventEmitter
}

type Around = (original: (...args: unknown[]) => never, ...args: never[]) => unknown

/** Replaces the method at a dotted path until the test ends. */
export function patch(root: object, path: string, around: Around): void {
  const dot = path.lastIndexOf('.')
  const owner = member(root, path.slice(0, dot))
  const name = path.slice(dot + 1)
  const original = Reflect.get(owner, name)

  Reflect.set(owner, name, function (this: unknown, ...args: never[]) {
    return around(original.bind(this), ...args)
  })
  onTestFinished(() => void Reflect.set(owner, name, original))
}

/** A patch of a method that resolves to a connection, or to a list that begins with one. */
export function onResult(path: string) {
  const add = (orm: object, use: Use) =>
    patch(orm, path, async (original, ...args) => {
      const result: Connection = await original(...args)
      await use(Array.isArray(result) ? result[0] : result)
      return result
    })
  return { name: path, add }
}

/** A patch of a method that takes a connection. */
export function onArgument(path: string) {
  const add = (orm: object, use: Use) =>
    patch(orm, path, (original, connection, ...others) => {
      void use(connection)
      return original(connection, ...others)
    })
  return { name: path, add }
}

/** A listener of an event whose last argument is the connection, if it has one. */
export function onEvent(path: string, event: string) {
  return {
    name: `${path} event ${event}`,
    add: (orm: object, use: Use) => member(orm, path).on(event, (...args) => use(args.at(-1))),
  }
}
