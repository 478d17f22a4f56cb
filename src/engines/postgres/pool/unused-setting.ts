/**
 * Tells the operator when a client is released after nothing but a SET. A library that checks out a client for each statement
 * loses the setting that way. It cannot be refused, because a client that goes on after its SET looks the same until the release.
 */
import type { Statements } from '../send/statements.js'

/** Spares the usual statement a second classification. */
const MAY_SET = /^\s*(set\b|select\s+(pg_catalog\.)?set_config)/i
const UNUSED_SETTING =
  'a client was released after nothing but a SET, which Tidemark has undone, so later statements run without it. Send it and the ' +
  'statements that need it on one client or in one transaction. For a setting of all connections, use the hook for new connections'

export class UnusedSetting {
  #statements = 0
  #firstText: string | undefined

  noteStatement(text: string | undefined): void {
    if (this.#statements++ === 0) this.#firstText = text
  }

  warnAtRelease(statements: Statements): void {
    if (this.#statements !== 1 || !MAY_SET.test(this.#firstText ?? '')) return

    const { onlyLeavesState, sets } = statements.classify(this.#firstText).statement
    if (onlyLeavesState && sets.length > 0) statements.executor.log.once('dropped-state', UNUSED_SETTING)
  }
}
