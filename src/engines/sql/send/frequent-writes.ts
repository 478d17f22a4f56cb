/**
 * Counts the statements that give sessions new positions, for `db.frequentWrites()`. It looks at no replica, so the list is the
 * same at any lag. `pool/transactions/transaction-writes.ts` keeps a transaction's statements until their commit.
 */
import { type FrequentWrite, listedText, PrimaryStatements } from '../../../core/events/primary-statements.ts'
import type { Session } from '../../../modes/sessions/session/session.ts'
import type { SqlClassified, SqlStatement } from '../statement/classified.ts'

/** The rows of a bulk INSERT all look alike without their values, so a text is read only to the first row that ends after this. */
const ENOUGH_CHARACTERS = 32_000

export class FrequentWrites {
  /** Whether the caller runs in `db.background.run()`. The database sets it. */
  isInBackground: () => boolean = () => false
  readonly #withoutValues: (text: string) => string | undefined
  readonly #counts = new PrimaryStatements<'write'>()
  /** Texts share an analysis only if they differ in nothing but values and comments, so each is stripped of those once. */
  readonly #listedTexts = new WeakMap<SqlStatement, string>()
  readonly #ignored = new WeakSet<Session>()

  constructor(withoutValues: (text: string) => string | undefined) {
    this.#withoutValues = withoutValues
  }

  /** Leaves out the writes of a session whose token reaches no client. */
  ignore(session: Session): void {
    this.#ignored.add(session)
  }

  /** Whether the session is a user's, rather than one that Tidemark has opened for a canary, a login's touch or options. */
  isUsers(session: Session): boolean {
    return !session.quiet && session.needs.recordsWrites && !this.#ignored.has(session)
  }

  /**
   * The text under which a statement that records a position is listed. `undefined` for a read that records one only until
   * the catalog has been read, because every read of a new process would be listed.
   */
  textOf({ statement, isPending }: SqlClassified, text: string | undefined): string | undefined {
    if (isPending && statement.kind === 'read') return undefined

    const known = this.#listedTexts.get(statement)
    if (known !== undefined) return known

    const listed = listedText(text, each => this.#ofFirstRows(each) ?? this.#withoutValues(each))
    // Unrelated texts that were not parsed may share one analysis.
    if (statement.kind !== 'unknown') this.#listedTexts.set(statement, listed)
    return listed
  }

  /** `undefined`: the text is short, has no rows, or seems to end a row inside a string. */
  #ofFirstRows(text: string): string | undefined {
    const end = text.indexOf('),', ENOUGH_CHARACTERS)
    return end < 0 ? undefined : this.#withoutValues(text.slice(0, end + 1))
  }

  /** Counts a statement that has committed outside a transaction. */
  addSingle(session: Session, classified: SqlClassified, text: string | undefined): void {
    const listed = this.isUsers(session) ? this.textOf(classified, text) : undefined
    if (listed !== undefined) this.add(listed)
  }

  /** Counts one commit for a result of {@link textOf}. */
  add(listed: string): void {
    this.#counts.add(listed, 'write')
  }

  top(): FrequentWrite[] {
    return this.#counts.top().map(({ text, count }) => ({ text, count }))
  }
}
