/** Mutants of sessions, tokens, stores and caches. */
import type { Mutant } from './mutant.ts'

export const SESSION_MUTANTS: readonly Mutant[] = [
  {
    name: 'commit-without-answer-not-committed',
    breaks: 'after a COMMIT without an answer, the session is not in doubt',
    edits: [
      {
        file: 'src/modes/commits/commits.ts',
        find: 'session.causal.doubt(timeline, acknowledged)',
        replace: '',
      },
    ],
  },
  {
    name: 'join-takes-the-last',
    breaks: 'the later of two positions counts, not the greater one',
    edits: [
      {
        file: 'src/core/position/position.ts',
        find: 'if (this.includes(other)) return this',
        replace: 'if (!other.isZero && other.entries.length === this.entries.length) return other',
      },
    ],
  },
  {
    name: 'token-expires',
    breaks: 'a token expires after 200 ms',
    edits: [
      {
        file: 'src/modes/sessions/token/codec.ts',
        find: 'return content',
        replace:
          'return content.issuedAt < this.#clock.wallNow() - 200 ? { ...content, history: { ...content.history, writes: content.history.reads } } : content',
      },
    ],
  },
  {
    name: 'last-cookie-wins',
    breaks: 'a response replaces all tokens of the client, even those that the server never saw',
    edits: [
      {
        file: 'src/http/client/token-set.ts',
        find: 'this.#tokens.set(name, token)\n    this.#attempt(',
        replace: 'this.#tokens.clear()\n    this.#tokens.set(name, token)\n    this.#attempt(',
      },
    ],
  },
  {
    name: 'signature-not-checked',
    breaks: 'a token with a wrong signature is accepted',
    edits: [
      {
        file: 'src/modes/sessions/token/codec.ts',
        find: 'if (!timingSafeEqual(Buffer.from(key.signer.signed(bytes)), Buffer.from(token)))',
        replace: 'if (false)',
      },
    ],
  },
  {
    name: 'binding-not-checked',
    breaks: 'a user can present the token of another user',
    edits: [
      {
        file: 'src/modes/sessions/token/codec.ts',
        find: '!timingSafeEqual(bind(key, options.boundTo), content.binding)',
        replace: 'false',
      },
    ],
  },
  {
    name: 'store-failure-is-no-writes',
    breaks: 'if the token store fails or does not know a user, the user counts as one without writes',
    edits: [
      {
        file: 'src/modes/sessions/session/session-store.ts',
        find: 'this.#isUnknownToStore = position === undefined\n      this.#allowForUnstoredWrites()',
        replace: '',
      },
    ],
    focus: { store: true, faults: ['store-fails'] },
  },
  {
    name: 'unknown-user-has-not-written',
    breaks: 'a known user without a token counts as one without writes',
    edits: [{ file: 'src/modes/sessions/session/client-tokens.ts', find: 'return isCertain ?', replace: 'return true ?' }],
    focus: { store: false },
  },
  {
    name: 'fork-forgets-a-floor',
    breaks: "a fork has the positions of its origin, but not the token store's floor",
    edits: [
      { file: 'src/modes/sessions/floors/floors.ts', find: 'fork.#ofStore = this.#ofStore', replace: '' },
      {
        file: 'src/modes/sessions/state/causal-history.ts',
        find: 'fork.#history = this.#history',
        replace: 'fork.#history = this.#own',
      },
    ],
    focus: { store: true, copies: true, faults: ['store-cut'] },
  },
  {
    name: 'merge-forgets-writes',
    breaks: 'a session does not get the positions of a session that it merges',
    edits: [
      {
        file: 'src/modes/sessions/state/causal-history.ts',
        find: 'this.#includePositions(other, other.#grewAt)',
        replace: '',
      },
    ],
    focus: { copies: true },
  },
  {
    name: 'acknowledged-before-stored',
    breaks: 'a write is acknowledged before the store has its position',
    edits: [
      {
        file: 'src/modes/commits/commits.ts',
        find: 'return session.wrote(position, scopes, acknowledged && !isPending)',
        replace: 'void session.wrote(position, scopes)\n      return undefined',
      },
    ],
    focus: { store: true },
  },
  {
    name: 'lost-write-not-told',
    breaks: 'a write after the switch point of its history is lost without a report',
    edits: [
      {
        file: 'src/core/walk/outcome-of.ts',
        find: "const possiblyLost = fence.kind === 'possibly-lost' ||",
        replace: "const possiblyLost = (fence.kind === 'possibly-lost' && false) ||",
      },
    ],
    focus: { faults: ['failover'] },
  },
  {
    name: 'settled-by-any-answer',
    breaks: 'a read also settles doubts that began while it was running',
    edits: [
      {
        file: 'src/modes/sessions/state/causal-history.ts',
        find: 'const current = doubts === this.#doubts',
        replace: 'const current = true',
      },
    ],
    focus: { store: false },
  },
  {
    name: 'settled-by-an-old-position',
    breaks: 'a session in doubt is settled by an old position of the primary, from before the session began',
    edits: [
      { file: 'src/modes/sessions/fences/settle-by-primary.ts', find: 'monitor.poll(primary)', replace: 'Promise.resolve()' },
      { file: 'src/modes/sessions/fences/settle-by-primary.ts', find: 'primary.position.locatedAt >= since', replace: 'true' },
    ],
  },
  {
    name: 'scope-needs-nothing',
    breaks: 'a read of a scope does not wait for the writes of that scope',
    edits: [{ file: 'src/modes/sessions/token/history.ts', find: 'needed = needed.join(mark)', replace: 'needed = needed' }],
  },
  {
    name: 'unscoped-read-ignores-scopes',
    breaks: 'an unscoped read does not wait for writes with scopes',
    edits: [
      {
        file: 'src/modes/sessions/token/history.ts',
        find: 'let needed = scopes === undefined ? allWrites(history) : history.writes',
        replace: 'let needed = history.writes',
      },
    ],
  },
  {
    name: 'reads-not-remembered',
    breaks: 'reads do not wait for the positions that the session has read before',
    edits: [
      {
        file: 'src/modes/sessions/state/causal-history.ts',
        find: 'this.join({ ...EMPTY_HISTORY, reads: position })',
        replace: '',
      },
    ],
  },
  {
    name: 'fill-not-fenced',
    breaks: 'a value that was read before an invalidation enters the shared cache after it',
    edits: [
      {
        file: 'src/modes/caches/fenced-cache.ts',
        find: 'there !== undefined && readAt.includes(there) ?',
        replace: 'true ?',
      },
    ],
  },
  {
    name: 'shared-cache-not-fenced',
    breaks: 'the shared cache serves a value that is older than the session’s writes',
    edits: [{ file: 'src/modes/caches/fenced-cache.ts', find: 'positionOf(entry)?.includes(needed)', replace: 'true' }],
  },
  {
    name: 'session-cache-by-key-only',
    breaks: "the session cache ignores the author, so every user gets an author's own values",
    edits: [
      {
        file: 'src/modes/session-cache/session-cache.ts',
        find: 'return this.#byAuthor.get(author)?.entries.get(key)',
        replace: "return this.#of('').entries.get(key)",
      },
      {
        file: 'src/modes/session-cache/session-cache.ts',
        find: 'const { entries } = this.#of(author)',
        replace: "const { entries } = this.#of('')",
      },
    ],
  },
  {
    name: 'session-cache-not-fenced',
    breaks: "the session cache serves a value that is older than the author's last write",
    edits: [
      { file: 'src/modes/caches/own-values.ts', find: 'shows(entry, needed) && ', replace: '' },
      {
        file: 'src/modes/session-cache/session-cache.ts',
        find: 'if (position === undefined || entry.position.includes(position))',
        replace: 'if (false)',
      },
    ],
  },
  {
    name: 'wait-without-deadline',
    breaks: 'a read waits for replication without a deadline',
    edits: [
      { file: 'src/core/cluster/waiting-room.ts', find: 'budgetMs, { keepAlive: true }', replace: '1e9, { keepAlive: true }' },
    ],
  },
]
