import { mysql } from './mysql.ts'
import { postgres } from './postgres.ts'
import type { EngineName, ToolEngine } from './tool-engine.ts'

const ENGINES = { postgres, mysql: mysql('mysql'), mariadb: mysql('mariadb') }

export function engineNamed(name: EngineName): ToolEngine {
  return ENGINES[name]
}

/** The engine for a URL's scheme. Whatever does not begin with `mysql:` or `mariadb:` is for PostgreSQL. */
export function engineOf(url: string): ToolEngine {
  const scheme = /^\s*(mysql|mariadb):/i.exec(url)?.[1]?.toLowerCase()
  return engineNamed((scheme as EngineName | undefined) ?? 'postgres')
}
