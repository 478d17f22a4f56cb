/**
 * Remembers the columns that a prepared statement returns, so that the server need not describe them each time.
 *
 * **Why the columns cannot change.** PostgreSQL fixes them when it prepares the statement. If a migration changes
 * them later, the statement fails from then on ("cached plan must not change result type"), and Tidemark closes the
 * connection. Statements such as `FETCH` and `EXECUTE` return what some other statement has defined, so they are
 * described each time. Only the fields `tableID` and `columnID` of a column may go out of date, when another table of
 * the same shape takes the place of the first one.
 *
 * **Through a pooler** the next database session might prepare the statement anew, after a migration. So columns are
 * remembered only on connections that always lead to the same database session.
 */
import { type Connection, extendedOnce, type Field, type QueryClass, type Wire } from './driver-query.js'

/** One prepared statement on one connection. `columns` is missing until its first answer. */
interface Prepared {
  columns?: { readonly fields: readonly Field[]; readonly emptyRow: object | null | undefined }
}

interface Session {
  readonly prepared: Map<string, Prepared>
  /** To be called with each SQL text. Forgets all remembered columns if the text contains PREPARE, DEALLOCATE or DISCARD ALL. */
  noteText(text: string): void
  /** The protocol object of the connection, except that it does not send the request to describe the columns. */
  readonly withoutDescribe: Wire
}

const sessions = new WeakMap<Wire, Session>()

/**
 * Begins to remember the columns of prepared statements on this connection. Call it only if the connection always
 * leads to the same session on the server, so not through a pooler.
 */
export function rememberColumns({ connection }: Connection): void {
  const wire = connection as unknown as Wire | undefined
  if (wire === undefined || sessions.has(wire)) return
  const prepared = new Map<string, Prepared>()
  const { parse, query } = wire
  const noteText = (text: string) => {
    if (prepared.size > 0 && CHANGES_PREPARED.test(text)) prepared.clear()
  }
  // Whoever prepares a statement anew, its columns may be others now.
  const parseAnew: Wire['parse'] = message => {
    prepared.delete(message.name)
    noteText(message.text)
    parse.call(wire, message)
  }
  const queryAnew: Wire['query'] = text => {
    noteText(text)
    query.call(wire, text)
  }
  wire.parse = parseAnew
  wire.query = queryAnew
  sessions.set(wire, { prepared, noteText, withoutDescribe: Object.create(wire, { describe: { value() {} } }) as Wire })
}

/** Matches SQL texts that may replace a prepared statement of the driver by another one of the same name. */
const CHANGES_PREPARED = /\b(?:prepare|deallocate|discard\s+all)\b/i

/** Matches statements whose columns PostgreSQL fixes when it prepares them. */
const FIXED = /^\s*(?:\/\*[^*]*\*\/\s*)?(?:select|insert|update|delete|merge|with|values|table)\b/i

/** Extends the driver's class for queries, so that it remembers the columns of prepared statements. */
export const rememberingClass = extendedOnce<QueryClass>(Query => {
  class Remembering extends Query {
    #prepared: Prepared | undefined

    override prepare(wire: Wire): void {
      const session = sessions.get(wire)
      const known = session?.prepared.get(this.name)
      const isKnown = known !== undefined && this.hasBeenParsed(wire) && this.#recall(known)
      super.prepare(isKnown ? session!.withoutDescribe : wire)
      if (isKnown || session === undefined) return
      if (!FIXED.test(this.text)) {
        session.noteText(this.text)
        return
      }
      this.#prepared = session.prepared.get(this.name) ?? {}
      session.prepared.set(this.name, this.#prepared)
    }

    /**
     * Puts the remembered columns into the result, as the driver does when the server describes them. Returns false if
     * the columns are not known yet.
     */
    #recall({ columns }: Prepared): boolean {
      const { _result: result } = this
      const { _types: types } = result
      if (columns === undefined || types === undefined) return false
      const { fields, emptyRow } = columns
      // The application may change a result's fields, and its type parsers at any time.
      result.fields = fields.map(copyOf)
      result._parsers = fields.map(({ dataTypeID, format }) => types.getTypeParser(dataTypeID, format))
      result._prebuiltEmptyResultObject = emptyRow
      this._accumulateRows = true
      return true
    }

    override handleCommandComplete(message: unknown, wire: Wire): void {
      const { fields, _prebuiltEmptyResultObject: emptyRow } = this._result
      if (this.#prepared !== undefined) this.#prepared.columns ??= { fields: fields.map(copyOf), emptyRow }
      super.handleCommandComplete(message, wire)
    }
  }
  return Remembering
})

function copyOf(field: Field): Field {
  const { name, tableID, columnID, dataTypeID, dataTypeSize, dataTypeModifier, format } = field
  return new field.constructor(name, tableID, columnID, dataTypeID, dataTypeSize, dataTypeModifier, format)
}
