/** The database and the search path of a connection. `core/cluster/node-view.ts` says why they are compared. */
import type { NodeView } from '../../core/cluster/node-view.js'

/** SQL for the columns of {@link ViewRow}. */
export const VIEW = `pg_catalog.current_database()::text AS database, pg_catalog.current_setting('search_path') AS path_setting,
       current_user::text AS user_name,
       current_user OPERATOR(pg_catalog.=) ANY (pg_catalog.current_schemas(false)) AS has_own_schema`

export interface ViewRow {
  readonly database: string
  readonly path_setting: string
  readonly user_name: string
  /** Whether the search path leads to a schema with the user's name. */
  readonly has_own_schema: boolean
}

const SCHEMA = /"((?:[^"]|"")*)"|[^\s,"]+/g

export class ConnectionView implements NodeView {
  readonly database: string
  readonly #row: ViewRow

  constructor(row: ViewRow) {
    this.database = row.database
    this.#row = row
  }

  differenceFrom(primary: ConnectionView): string | undefined {
    const [own, other] = [this.#row, primary.#row]
    // A schema with the user's name may have been created between the two answers.
    if (own.path_setting === other.path_setting && own.user_name === other.user_name) return undefined
    const [ownPath, otherPath] = [pathOf(own), pathOf(other)]
    if (ownPath === otherPath) return undefined
    return `its connections have the search_path "${ownPath}", and the primary's "${otherPath}". Give both the same search_path`
  }
}

/** The search path in one spelling. Replicas often have a user of their own, so `$user` counts only if it names a schema. */
function pathOf({ path_setting, user_name, has_own_schema }: ViewRow): string {
  const schemas = [...path_setting.matchAll(SCHEMA)].map(([text, quoted]) => quoted?.replaceAll('""', '"') ?? text.toLowerCase())
  const ownSchema = has_own_schema ? [user_name] : []
  return [...new Set(schemas.flatMap(schema => (schema === '$user' ? ownSchema : [schema])))].join(', ')
}
