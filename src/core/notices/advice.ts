/** What the log says about reads that stay on the primary, in a dry run or when replicas are underused. */
import type { PrimaryReason } from '../events/primary-reason.ts'
import type { Listed } from '../events/primary-statements.ts'

export interface Advice {
  /** Continues a sentence that begins with a share of the reads, such as "7%". */
  readonly finding: string
  readonly remedy: string
  /** Replaces `remedy` in the proxy, which lacks the library's options. */
  readonly proxyRemedy?: string
}

/** An engine's replacements for remedies that do not fit it. */
export type Remedies = Readonly<Partial<Record<PrimaryReason, string>>>

/** What only the SQL library or the proxy knows. */
export interface AdviceHost {
  readonly isProxy: boolean
  readonly remedies?: Remedies | undefined
  /** The reads with the most time on the primary since the database was opened. */
  statements(): readonly Listed[]
}

/** With `latest`, any lag beyond a few milliseconds costs offload, and another mode is usually the easier cure. */
export const BEHIND_WITH_LATEST: Advice = Object.freeze({
  finding: 'needed a commit that no replica had yet',
  remedy: 'Reduce the replication lag, or choose a mode that tolerates it: see README.md#choose-a-mode.',
  proxyRemedy: 'Reduce the replication lag, or use commit wait: see docs/proxy.md.',
})

/** Reasons such as `replica-failed` are absent, because they need a read that has gone to a replica. */
export const ADVICE: Readonly<Partial<Record<PrimaryReason, Advice>>> = Object.freeze({
  behind: {
    finding: 'needed a write that no replica had yet',
    remedy: 'Less replication lag would reduce that.',
  },
  'no-replica': {
    finding: 'found no usable replica',
    remedy: 'Run `tidemark status` to see why.',
  },
  'may-write': {
    finding: 'ran in requests that may write, such as POSTs',
    remedy:
      "Run code that only reads, such as a GraphQL query, in db.withOptions({ guarantee: 'read-your-writes' }): see docs/recipes/graphql.md. Clients without a token can then miss their writes if they are anonymous or send their login in the body, so use commit wait for those.",
    proxyRemedy: 'If every client returns its token, exempt the routes that only read: see docs/proxy.md#choose-for-one-route.',
  },
  'no-token': {
    finding: 'came from signed-in clients without a token',
    remedy: 'Give the middleware a `user` and add a token store, or use commit wait.',
  },
  'outlives-request': {
    finding: 'ran in a WebSocket, in an event stream or after the response',
    remedy: 'Use db.eventual where stale data is acceptable.',
  },
  'late-writes': {
    finding: 'came from clients whose WebSocket, stream or burst of requests might still write',
    remedy: 'Give the middleware a `user` and add a token store.',
  },
  transaction: {
    finding: 'ran in transactions that may write',
    remedy: 'Declare those that only read as read-only, or set deferBegin.',
    proxyRemedy: 'Read before you write or lock, or declare the transaction read-only.',
  },
  isolation: {
    finding: 'had an isolation level that needs the primary',
    remedy: 'Use READ COMMITTED where that is sufficient.',
  },
  'primary-only': {
    finding: 'took a lock, or used a function or table that needs the primary',
    remedy: 'Declare read-only functions STABLE.',
  },
  'catalog-pending': {
    finding: 'ran before Tidemark had looked up their tables',
    remedy: 'That is normal after startup or a migration.',
  },
  'connection-state': {
    finding: 'ran on a connection with state that a replica cannot get',
    remedy: 'Release clients early, and avoid settings that outlast a transaction.',
    proxyRemedy: 'Run SHOW tidemark.last after such a read to see which state.',
  },
  'no-table': {
    finding: 'read no table',
    remedy: 'That is normal for health checks.',
  },
  'no-session': {
    finding: 'ran outside a session',
    remedy: 'That is right for logins and jobs; other routes belong behind the middleware.',
  },
  'primary-pool': {
    finding: 'came through db.primary.pool',
    remedy: 'Those stay on the primary in any case.',
  },
  requested: {
    finding: 'asked for the primary',
    remedy: 'Remove the hint or option where it is unnecessary.',
  },
  'long-chain': {
    finding: 'were quick reads in a long row, which position queries would have slowed down',
    remedy: 'Fetch those rows with fewer statements, or use sessions or commit wait.',
  },
  'not-understood': {
    finding: 'could not be parsed',
    remedy: 'db.reasons() lists them.',
    proxyRemedy: 'SHOW tidemark.reasons lists them.',
  },
})
