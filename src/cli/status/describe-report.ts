import type { AuthorityStatus } from '../../core/cluster/authority.ts'
import type { Finding } from '../../engines/sql/admin/findings.ts'
import { bytes, count, duration } from '../format.ts'
import { type Cell, table } from '../table.ts'
import { type Paint, printable, type Style } from '../terminal.ts'
import type { StatusReport } from './observer.ts'

const COLUMNS = [
  { title: 'server' },
  { title: 'role' },
  { title: 'state' },
  { title: 'timeline', align: 'right' },
  { title: 'position' },
  { title: 'behind', align: 'right' },
  { title: 'max lag', align: 'right' },
  { title: 'version' },
] as const

const MARKS: Readonly<Record<Finding['severity'], readonly [string, Style]>> = {
  fatal: ['✗', 'red'],
  warning: ['!', 'yellow'],
  note: ['·', 'cyan'],
}

/** The report as text: a table of servers, the findings, and a summary. */
export function describeReport({ ok, nodes, findings, authority }: StatusReport, paint: Paint): string[] {
  const hasRegions = nodes.some(({ region }) => region !== undefined)
  const rows = nodes.map((node): Cell[] => [
    ...(hasRegions ? [node.region ?? '?'] : []),
    node.node,
    roleOf(node),
    node.usable ? { text: 'used', style: 'green' } : { text: 'not used', style: 'red' },
    node.timeline === undefined ? '-' : String(node.timeline),
    node.applied ?? '-',
    behindOf(node),
    node.stalenessMs === undefined ? '-' : duration(node.stalenessMs),
    node.version === undefined ? '-' : printable(node.version),
  ])

  return [
    ...table(hasRegions ? [{ title: 'region' }, ...COLUMNS] : COLUMNS, rows, paint),
    ...(authority === undefined ? [] : ['', describeAuthority(authority)]),
    '',
    ...findings.flatMap(finding => describeFinding(finding, paint)),
    summary({ ok, nodes, findings }, paint),
  ]
}

/** The node's role, as the table shows it. `writable`: the server takes writes, but Tidemark does not use it as the primary. */
function roleOf({ role, usable, version }: StatusReport['nodes'][number]): string {
  return role === 'primary' && !usable && version !== undefined ? 'writable' : (role ?? '?')
}

function behindOf({ behindBytes, behind }: StatusReport['nodes'][number]): string {
  return behindBytes !== undefined ? bytes(behindBytes) : behind !== undefined ? count(behind, 'commit') : '-'
}

function describeAuthority({ name, primary, problem }: AuthorityStatus): string {
  const answer = primary === undefined ? 'has not named a primary' : `names ${primary} as the primary`
  return printable(`The authority ${name} ${answer}${problem === undefined ? '' : `. Current problem: ${problem}`}.`)
}

/** The fix has no final period, because it often ends with a command to copy. */
function describeFinding({ severity, region, node, found, why, advice }: Finding, paint: Paint): string[] {
  const [mark, style] = MARKS[severity]
  const subject = node ?? (region === undefined ? 'cluster' : `region ${region}`)
  return [
    `${paint(style, mark)} ${paint('bold', `${subject}: ${printable(found)}`)}`,
    `  ${capitalized(why)}.`,
    `  Fix: ${capitalized(printable(advice))}`,
    '',
  ]
}

function capitalized(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1)
}

function summary({ ok, nodes, findings }: Omit<StatusReport, 'authority'>, paint: Paint): string {
  if (!ok) return paint('red', 'Failed: Tidemark cannot provide the guarantee.')
  if (findings.some(({ mayMissWrites }) => mayMissWrites)) return paint('yellow', 'Reads may miss writes: see above.')

  const usable = nodes.filter(node => node.usable)
  const stuck = usable.map(({ node }) => node).filter(name => findings.some(({ node, isStuck }) => isStuck && node === name))
  if (stuck.length > 0) {
    return paint('yellow', `Warning: replication is stuck on ${stuck.join(' and ')}, so reads there return stale data.`)
  }

  const alone = usable.filter(({ region }) => !usable.some(other => other.region === region && other.role === 'replica'))
  if (alone.length > 0) {
    const where = alone.length === usable.length ? '' : ` in region ${alone.map(({ region }) => region).join(' or ')}`
    return paint('yellow', `No usable replica${where}: the guarantee holds, but the primary serves every read.`)
  }

  const line = `OK: ${counts(usable, findings).join(', ')}`
  return findings.length === 0 ? paint('green', line) : line
}

function counts(usable: StatusReport['nodes'], findings: readonly Finding[]): string[] {
  const primaries = usable.filter(({ role }) => role === 'primary').length
  const warnings = findings.filter(({ severity }) => severity === 'warning').length
  const notes = findings.length - warnings
  return [
    primaries === 1 ? '1 primary' : `${primaries} primaries`,
    count(usable.length - primaries, 'usable replica'),
    ...(warnings > 0 ? [count(warnings, 'warning')] : []),
    ...(notes > 0 ? [count(notes, 'note')] : []),
  ]
}
