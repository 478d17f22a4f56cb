export interface Column {
  readonly name: string
  /** Default: text. */
  readonly dataTypeID?: number
}

/** A statement of Tidemark's own. With a `name`, each connection prepares it once. */
export interface OwnSql {
  readonly text: string
  readonly name?: string
  /** The columns of its rows. Default: the server describes them. */
  readonly columns?: readonly Column[]
  /** Its parameters. Only a prepared statement may have any, and only where the driver's class `Query` is used. */
  readonly values?: string[]
}
