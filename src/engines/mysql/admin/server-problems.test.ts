import { expect, test } from 'vitest'
import type { ServerStatus } from '../../sql/admin/admin.ts'
import type { Row } from '../server/internal-queries.ts'
import { examined, type Inspection, type ServerFacts } from './server-problems.ts'

function primary(row: Row = {}, settings: Row = {}): ServerFacts {
  const sound = { own: 'a', executed: 'a:1-9', mode: 'ON', log_bin: '1', read_only: '0', version: '8.4.0' }
  return {
    row: { ...sound, ...row },
    settings: { sync_binlog: '1', ...settings },
    replication: { follows: false },
    logFilters: [],
    memoryTables: [],
  }
}
const replica = (row: Row = {}) => ({
  ...primary({ own: 'b', read_only: '1', ...row }),
  replication: { follows: true, filters: [] },
})

/** The findings about the first server, each with its advice. */
function found(servers: Inspection[], status: Partial<ServerStatus> = {}): string[] {
  const problems = examined('db', servers[0]!, servers).problems({ usable: true, ...status } as ServerStatus, true)
  return problems.map(({ found, advice }) => `${found}: ${advice}`)
}

test.each<[RegExp, Inspection, Partial<ServerStatus>?]>([
  [/^GTIDs are off: Set gtid_mode = ON/, primary({ mode: 'OFF' })],
  [/^innodb_flush_log_at_trx_commit = 0/, primary({}, { innodb_flush_log_at_trx_commit: '0' })],
  [/^is a stray: rebuild it/, primary(), { usable: false, problem: 'is a stray. It gets nothing.' }],
  [/^is not used: has diverged/, replica(), { usable: false, problem: 'has diverged' }],
  [/^replication lag is/, replica(), { stalenessMs: 60_000 }],
  [/: grant REPLICATION CLIENT$/, { ...replica(), replication: { follows: undefined } }],
  [/^is unreachable: refused: check/, { failure: { kind: 'unreachable', message: 'refused' } }],
  [/: check the password.* use TLS/, { failure: { kind: 'unreachable', message: 'the public key is not available' } }],
])('status finds %s', (finding, server, status) => {
  expect(found([server], status)).toEqual([expect.stringMatching(finding)])
})

test.each<[RegExp, boolean, ServerFacts]>([
  [/^has the filter binlog_do_db = app/, false, { ...primary(), logFilters: [{ binlog_do_db: 'app' }] }],
  [
    /^has the filter replicate_do_db/,
    false,
    { ...replica(), replication: { follows: true, filters: [{ replicate_do_db: 'a' }] } },
  ],
  [/^has MEMORY tables.*app\.hits/, false, { ...primary(), memoryTables: ['app.hits'] }],
  [/permission to read the replication filters/, true, { ...primary(), logFilters: undefined }],
  [/permission to read the replication filters/, true, { ...replica(), replication: { follows: true } }],
  [/sql_log_bin = OFF/, true, primary({}, { sql_log_bin: 'OFF' })],
])('status finds %s, and says whether reads may miss writes', (finding, mayMiss, server) => {
  const problems = examined('db', server, [server, replica()]).problems({ usable: true } as ServerStatus, true)
  expect(problems.map(({ found, mayMissWrites = false }) => [found, mayMissWrites])).toEqual([
    [expect.stringMatching(finding), mayMiss],
  ])
})

test('only transactions of the replica itself that the one primary lacks are errant', () => {
  const written = replica({ executed: 'a:1-9,b:1-2' })
  expect(found([written, primary()])).toEqual([expect.stringMatching(/^has errant transactions of b, up to number 2/)])
  // The replica has been the primary before.
  expect(found([written, primary({ executed: 'a:1-9,b:1-2' })])).toEqual([])
  expect(found([written, primary(), primary({ own: 'c' })])).toEqual([])
  // A member of the primary's group is ahead of the primary's answer.
  expect(found([replica({ own: 'a', executed: 'a:1-10' }), primary()])).toEqual([])
})

const GAP = { executed: 'a:1-9,old:1-3:5' }
const WHOLE = { executed: 'a:1-9,old:1-5' }

test.each<[string, boolean, Inspection[]]>([
  ['all servers', false, [replica(GAP), primary(GAP)]],
  ['a primary whose replica lags', false, [primary(GAP), replica({ executed: 'old:1-2' })]],
  ['a replica alone', true, [replica(GAP), primary(WHOLE)]],
  ['a replica whose primary is unknown', true, [replica(GAP)]],
  ['all but one replica', true, [replica(GAP), primary(GAP), replica(WHOLE)]],
])('a gap of %s calls for a rebuild: %s', (_, needsRebuild, servers) => {
  expect(found(servers)).toEqual([expect.stringContaining(needsRebuild ? 'rebuild' : "SET gtid_next = 'old:4'")])
})

test.each<[Row, Row, RegExp | undefined]>([
  [{}, { binlog_format: 'STATEMENT' }, /binlog_format = STATEMENT.*: set binlog_format = ROW/],
  [{ binlog_format: 'STATEMENT' }, { binlog_format: 'MIXED' }, undefined],
  [{ replicate_events_marked_for_skip: 'FILTER_ON_MASTER' }, {}, /skip_replication: set it to REPLICATE/],
  [{ max_allowed_packet: '4096' }, { max_allowed_packet: '16384' }, /max_allowed_packet = 4096, and the primary 16384/],
  [{ max_allowed_packet: '16384' }, { max_allowed_packet: '4096' }, undefined],
  [{ lower_case_table_names: '1' }, { lower_case_table_names: '0' }, /lower_case_table_names = 1/],
  [{ character_set_collations: 'utf8mb4=utf8mb4_bin' }, {}, undefined],
])('a replica with %o beside a primary with %o has the finding %s', (own, ofPrimary, finding) => {
  const findings = found([{ ...replica(), settings: own }, primary({}, ofPrimary)])
  expect(findings).toEqual(finding === undefined ? [] : [expect.stringMatching(finding)])
})
