/**
 * Logs each hook that cannot run once Tidemark opens and closes the connections. The application may add one at any time, and
 * ORMs do not announce that, so the adapters check at each checkout.
 */
import type { OperatorLog } from '../../core/events/operator-log.js'

export interface IgnoredHook {
  /** The subject of the log's sentence. */
  readonly name: string
  readonly advice: string
  isUsed(): boolean
}

export const PATCH_LATER = 'Patch the pool that the ORM has after attach()'
export const CLOSED_BY_TIDEMARK = 'Tidemark checks and closes connections itself'

/** Checks now, and returns a function that checks again. */
export function watchHooks(hooks: readonly IgnoredHook[], attachment: { readonly log: OperatorLog }): () => void {
  const unused = new Set(hooks)
  const check = () => {
    for (const hook of unused) {
      if (!hook.isUsed()) continue
      unused.delete(hook)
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
      let original: unknown
      const isUsed = () => {
        const method = Reflect.get(owner, name)
        if (method !== original && isOriginal(method)) original = method
        return method !== original
      }
      return { name: `a patch of ${path}.${name}`, advice, isUsed }
    })
}

/** The hooks for patches that are applied from now on, to a pool that the ORM no longer uses. */
export function laterPatchesOf(path: string, pool: object, methods: readonly string[]): IgnoredHook[] {
  const present = methods.map(name => Reflect.get(pool, name))
  return patchesOf(path, pool, method => present.includes(method))(methods, PATCH_LATER)
}
