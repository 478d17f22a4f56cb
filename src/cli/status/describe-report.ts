import type { AuthorityStatus } from '../../core/cluster/authority.js'
import type { Finding } from '../../engines/sql/admin/findings.js'
import { bytes, count, duration } from '../format.js'
import { type Cell, table } from '../table.js'
import { type Paint, printable, type Style } from '../terminal.js'
import type { StatusReport } from './observer.js'

const COLUMNS = [
  { title: 'node' },
  { title: 'role' },
  { title: 'state' },
  { title: 'timeline', align: 'right' },
  { title: 'applied' },
  { title: 'behind', align: 'right' },
  { title: 'staleness', align: 'right' },
  { title: 'version' },
] as const

const MARKS: Readonly<Record<Finding['severity'], readonly [string, Style]>> = {
  fatal: ['✗', 'red'],
  warning: ['!', 'yellow'],
  note: ['·', 'cyan'],
}

/** The report as text: a table of nodes, then one line for each finding. */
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
    ...findings.map(finding => describeFinding(finding, paint)),
    verdict({ ok, nodes, findings }, paint),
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
  const says = primary === undefined ? 'has named no node' : `says that ${primary} is the primary`
  return printable(`${name} decides, and ${says}${problem === undefined ? '' : `; now: ${problem}`}.`)
}

function describeFinding({ severity, region, node, found, why, advice }: Finding, paint: Paint): string {
  const [mark, style] = MARKS[severity]
  const whole = region === undefined ? 'cluster' : `region ${region}`
  const what = paint('bold', `${node ?? whole}: ${printable(found)}.`)
  return `${paint(style, mark)} ${what} ${why.charAt(0).toUpperCase()}${why.slice(1)}. To do: ${printable(advice)}.`
}

function verdict({ ok, nodes, findings }: Omit<StatusReport, 'authority'>, paint: Paint): string {
  if (!ok) return paint('red', 'The guarantee cannot be given.')
  if (findings.some(({ mayMissWrites }) => mayMissWrites)) return paint('yellow', 'Reads may miss writes: see above.')
  const usable = nodes.filter(node => node.usable)
  const stuck = usable.map(({ node }) => node).filter(name => findings.some(({ node, isStuck }) => isStuck && node === name))
  if (stuck.length > 0)
    return paint('yellow', `Warning: replication is stuck on ${stuck.join(' and ')}, so reads there get old data.`)
  const alone = usable.filter(({ region }) => !usable.some(other => other.region === region && other.role === 'replica'))
  if (alone.length > 0) {
    const where = alone.length === usable.length ? '' : ` in region ${alone.map(({ region }) => region).join(' or ')}`
    return paint('yellow', `No replica can be used${where}: the primary serves every read, and so gives the guarantee.`)
  }
  return findings.length === 0 ? paint('green', 'Fine: nothing endangers the guarantee.') : 'The guarantee can be given.'
}
