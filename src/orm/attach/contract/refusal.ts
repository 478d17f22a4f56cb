import { ConfigurationError } from '../../../core/support/errors.ts'

export function cannotCarryOver(setting: string, advice: string): ConfigurationError {
  return new ConfigurationError(`attach() cannot carry over ${setting}. ${advice}`)
}

/** The adapters use members that the ORMs do not document, so any release may rename one. */
export function checkMembers(owner: object, names: readonly string[], supported: string): void {
  const missing = names.filter(name => !(name in owner))
  if (missing.length > 0)
    throw new ConfigurationError(`attach() needs ${supported}, and this version lacks ${missing.join(', ')}`)
}
