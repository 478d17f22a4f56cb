import { ConfigurationError } from '../../core/support/errors.ts'
import { cannotCarryOver } from '../attach/contract/refusal.ts'
import type { Sequelize } from './internals.ts'

/** Throws {@link ConfigurationError} if the adapter cannot take the instance over. */
export function checkSequelize(orm: unknown, place: string): Sequelize {
  const sequelize = orm as Sequelize | undefined
  if (typeof sequelize?.dialect !== 'object') {
    throw new ConfigurationError(`attach() of tidemark/sequelize needs the result of new Sequelize(…) ${place}`)
  }

  const version = String(Reflect.get(sequelize.constructor, 'version'))
  if (!version.startsWith('6.')) throw new ConfigurationError(`attach() needs Sequelize 6, not ${version}`)

  const { dialect, native, pool } = sequelize.options
  if (dialect !== 'postgres' && dialect !== 'mysql') {
    throw new ConfigurationError(`attach() needs the dialect 'postgres' or 'mysql' (also for MariaDB), not '${dialect}'`)
  }

  if (native) throw cannotCarryOver('native: true', 'Remove it: Tidemark needs the JavaScript client of pg.')
  if (pool?.validate) throw cannotCarryOver('pool.validate', 'Remove it: Tidemark replaces broken connections itself.')
  for (const hook of ['beforeDisconnect', 'afterDisconnect']) {
    if (sequelize.hasHook(hook)) throw cannotCarryOver(`the hook ${hook}`, 'Remove it: Tidemark closes connections itself.')
  }
  return sequelize
}
