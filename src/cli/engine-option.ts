import { engineNamed } from '../verify/engines/index.ts'
import { ENGINE_NAMES, type ToolEngine } from '../verify/engines/tool-engine.ts'
import { oneOf } from './command.ts'
import { UsageError } from './errors.ts'

/** The engine that `--engine` names. Default: PostgreSQL. Throws {@link UsageError}. */
export function engineOption(value: string | undefined): ToolEngine {
  return engineNamed(oneOf('--engine', value ?? 'postgres', ENGINE_NAMES))
}

/** How the replicas of a new cluster apply the log, by `--apply`. Throws {@link UsageError}. */
export function applyOption(value: string | undefined, engine: ToolEngine): 'serial' | 'parallel' | undefined {
  if (value === undefined) return undefined
  if (engine.name === 'postgres') throw new UsageError('--apply needs --engine mysql or --engine mariadb')
  return oneOf('--apply', value, ['serial', 'parallel'] as const)
}
