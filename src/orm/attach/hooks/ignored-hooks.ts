/**
 * Finds the hooks that cannot run once Tidemark opens and closes the connections. `test/orm/hooks` has the table of all hooks.
 *
 * A patch that gets a connection before its statements may set a tenant or a role. Without it they would use other rows, so it is
 * refused. The other hooks check, clean or close connections, which Tidemark does itself, so they are only logged.
 *
 * The application may add a hook at any time, and ORMs do not announce that, so the adapters also check at each checkout.
 */
import type { OperatorLog } from '../../../core/events/operator-log.ts'
import { ConfigurationError } from '../../../core/support/errors.ts'
import { cannotCarryOver } from '../contract/refusal.ts'

export interface IgnoredHook {
  /** The subject of the log's sentence. */
  readonly name: string
  readonly advice: string
  /** For a patch. While the method is the original, nothing needs to be called. */
  readonly method?: WatchedMethod
  /** Whether the patch gets a connection before its statements. Default false. */
  readonly setsUp?: boolean
  isUsed(): boolean
}

interface WatchedMethod {
  readonly owner: Record<string, unknown>
  readonly name: string
  original: unknown
}

type PatchKind = Pick<IgnoredHook, 'setsUp'>

export const SETS_UP: PatchKind = { setsUp: true }
export const PATCH_LATER = 'Patch the pool that the ORM has after attach()'
export const CLOSED_BY_TIDEMARK = 'Tidemark checks and closes connections itself'

/** Throws `ConfigurationError` for a patch that may set up connections. Call it while the ORM still has its own pool. */
export function refuseSetUpPatches(hooks: readonly IgnoredHook[]): void {
  const patch = hooks.find(hook => hook.isUsed() && isRefused(hook))
  if (patch !== undefined) throw cannotCarryOver(`${patch.name}, which may set a tenant`, `${patch.advice}.`)
}

/** Logs now, and returns a function that checks again. That throws `ConfigurationError` as long as a refused patch is in place. */
export function watchHooks(hooks: readonly IgnoredHook[], attachment: { readonly log: OperatorLog }): () => void {
  let unused = hooks
  const check = (mayThrow = true) => {
    for (const hook of unused) {
      const { method } = hook
      const isUnchanged = method !== undefined && method.owner[method.name] === method.original
      if (isUnchanged || !hook.isUsed()) continue

      const message = `${hook.name} does not run after attach(). ${hook.advice}`
      attachment.log.once({ kind: 'ignored-hook', subject: hook.name }, message)
      if (!isRefused(hook)) unused = unused.toSpliced(unused.indexOf(hook), 1)
      else if (mayThrow) throw new ConfigurationError(message)
    }
  }

  check(false)
  return check
}

function isRefused({ setsUp, method }: IgnoredHook): boolean {
  return setsUp === true && !isTracers(method?.owner[method.name])
}

/** OpenTelemetry, Elastic and Sentry mark their wrappers by these names, and New Relic by a symbol. dd-trace wraps none of these methods. */
function isTracers(patch: unknown): boolean {
  const marks = typeof patch === 'function' ? Reflect.ownKeys(patch) : []
  return marks.some(mark => /^(__wrapped|__sentry_original__|__NR_original|Symbol\(original\))$/.test(String(mark)))
}

/** Returns a maker of the hooks for patches of `owner`, which the log calls `path`. `isOriginal` is called once per function. */
export function patchesOf(path: string, owner: object, isOriginal: (method: unknown) => boolean) {
  return (methods: readonly string[], advice: string, kind?: PatchKind): IgnoredHook[] =>
    methods.map(name => {
      const method: WatchedMethod = { owner: owner as WatchedMethod['owner'], name, original: undefined }
      const isUsed = () => {
        const current = method.owner[name]
        if (isOriginal(current)) method.original = current
        return current !== method.original
      }
      return { name: `a patch of ${path}.${name}`, advice, method, isUsed, ...kind }
    })
}

/** The hooks for patches that are applied from now on, to a pool that the ORM no longer uses. */
export function laterPatchesOf(path: string, pool: object, methods: readonly string[], kind?: PatchKind): IgnoredHook[] {
  const present = methods.map(name => Reflect.get(pool, name))
  return patchesOf(path, pool, method => present.includes(method))(methods, PATCH_LATER, kind)
}

/** The hook for a method that has been replaced on this one pool of a driver, if it has. */
export function ownPatchOf(path: string, pool: object, name: string, kind: PatchKind): IgnoredHook[] {
  if (!Object.hasOwn(pool, name)) return []
  return patchesOf(path, { [name]: Reflect.get(pool, name) }, () => false)([name], PATCH_LATER, kind)
}
