/**
 * Logs each hook that cannot run once Tidemark opens and closes the connections. The application may add one at any time, and
 * ORMs do not announce that, so the adapters check at each checkout. `test/orm/hooks` has the table of all hooks.
 */
import type { OperatorLog } from '../../core/events/operator-log.js'

export interface IgnoredHook {
  /** The subject of the log's sentence. */
  readonly name: string
  readonly advice: string
  /** For a patch. While the method is the original, nothing needs to be called. */
  readonly method?: WatchedMethod
  isUsed(): boolean
}

interface WatchedMethod {
  readonly owner: Record<string, unknown>
  readonly name: string
  original: unknown
}

export const PATCH_LATER = 'Patch the pool that the ORM has after attach()'
export const CLOSED_BY_TIDEMARK = 'Tidemark checks and closes connections itself'

/** Checks now, and returns a function that checks again. */
export function watchHooks(hooks: readonly IgnoredHook[], attachment: { readonly log: OperatorLog }): () => void {
  let unused = hooks
  const check = () => {
    for (const hook of unused) {
      const { method } = hook
      const isUnchanged = method !== undefined && method.owner[method.name] === method.original
      if (isUnchanged || !hook.isUsed()) continue

      unused = unused.toSpliced(unused.indexOf(hook), 1)
      attachment.log.once(
        { kind: 'ignored-hook', subject: hook.name },
        `${hook.name} does not run after attach(). ${hook.advice}`,
      )
    }
  }

  check()
  return check
}

/** Returns a maker of the hooks for patches of `owner`, which the log calls `path`. `isOriginal` is called once per function. */
export function patchesOf(path: string, owner: object, isOriginal: (method: unknown) => boolean) {
  return (methods: readonly string[], advice: string): IgnoredHook[] =>
    methods.map(name => {
      const method: WatchedMethod = { owner: owner as WatchedMethod['owner'], name, original: undefined }
      const isUsed = () => {
        const current = method.owner[name]
        if (isOriginal(current)) method.original = current
        return current !== method.original
      }
      return { name: `a patch of ${path}.${name}`, advice, method, isUsed }
    })
}

/** The hooks for patches that are applied from now on, to a pool that the ORM no longer uses. */
export function laterPatchesOf(path: string, pool: object, methods: readonly string[]): IgnoredHook[] {
  const present = methods.map(name => Reflect.get(pool, name))
  return patchesOf(path, pool, method => present.includes(method))(methods, PATCH_LATER)
}
