/** A hook or a patch that is added after the first query counts from the next statement on. */
import { mutantsOf, type SourceMutant } from './mutant.ts'

const rule = (name: string) => ['test/orm/knex-single-statements.long.test.ts', `knex the very next read ${name}`] as const
const PATCH = rule('after a patch gets a client, until the patch is removed')
const HOOK = rule('notices a new hook, and logs one that cannot run')

export const ORM_HOOK_MUTANTS: readonly SourceMutant[] = [
  ...mutantsOf('src/orm/knex/single-statements.ts', [
    [
      'late-patch-gets-no-client',
      'haveSameItems(methods, originals)',
      'haveSameItems(methods, originals) || originals.length > 0',
      PATCH,
    ],
  ]),
  ...mutantsOf('src/orm/attach/hooks/ignored-hooks.ts', [
    ['late-patch-is-not-logged', 'method.owner[method.name] === method.original', 'method.original !== undefined', HOOK],
  ]),
  ...mutantsOf('src/orm/attach/lifecycle.ts', [
    ['late-hook-misses-connections', 'hooks === this.#setUpHooks', 'Boolean(this.#setUpHooks)', HOOK],
  ]),
]
