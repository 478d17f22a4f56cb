// The measured sentences of docs/performance.md.
import { count, percent } from '../markdown.mjs'
import { majorOf } from './blocks.mjs'

/** The range of the overhead's whole requests, and that of its other rows. A row whose control is off does not count. */
export function cpuInNode({ ratios }) {
  const { request, requestWaiting, sequelize, ...statements } = ratios
  const span = rows => {
    const valid = rows.flatMap(Object.values).filter(({ control }) => !control.isOff)
    const all = valid.map(({ cpu }) => cpu.ratio)
    return `${Math.min(...all).toFixed(1)} to ${Math.max(...all).toFixed(1)} times`
  }

  return [
    `In Node, a simple request takes ${span([request, requestWaiting, sequelize])} the CPU that it takes with a plain \`pg\` pool.`,
    `A bare statement or transaction takes ${span(Object.values(statements))} as much.`,
  ].join('\n')
}

/** The highest median of each engine, over all statements and setups. */
export function headroom({ habits }) {
  const highest = engine => {
    const stacks = habits.filter(({ version }) => version.startsWith(engine))
    const ratios = stacks.flatMap(({ rows }) => rows.flatMap(({ toPlain }) => Object.values(toPlain)))
    return `${Math.max(...ratios.map(({ median }) => median)).toFixed(1)} times`
  }
  const mysql = habits.find(({ version }) => version.startsWith('MySQL')).version

  return [
    `Compared with a plain pool, allow for **up to ${highest('PostgreSQL')} the CPU per cheap statement on PostgreSQL,`,
    `and ${highest('MySQL')} on ${mysql}.** Writes have this cost with replicas on as well.`,
  ].join('\n')
}

export function polling({ rows }) {
  const ofCore = name => percent(rows.find(row => row.engine === 'PostgreSQL' && row.guarantee === name).cpuMs / 1_000, 2)
  return [
    `On PostgreSQL, [each process costs the primary](../bench/README.md#polling-overhead) about ${ofCore('read-your-writes')} of a core`,
    `with sessions, and ${ofCore('commit-wait')} with commit wait.`,
  ].join('\n')
}

/** A process with a pool of ten also holds three connections of Tidemark's. */
const CONNECTIONS_PER_PROCESS = 13

export function coordination({ rows }) {
  const ofCore = processes => {
    const { cpuMs } = rows.find(({ connections }) => connections === processes * CONNECTIONS_PER_PROCESS)
    return `${percent((processes * cpuMs) / 1_000)} of a core for ${count(processes)}`
  }
  return [
    'With commit wait, the processes also [coordinate through the primary](../bench/README.md#coordination-overhead), which takes',
    `${ofCore(50)} processes, and ${ofCore(100)}.`,
  ].join('\n')
}

/** Names each machine once, with the results that it has produced. `runs`: each benchmark's `name`, and its result's `machine`. */
export function sources(runs) {
  const hardware = ({ cpu, cores }) => `${cpu} with ${cores} cores`
  const software = ({ tidemark, node, postgres }) => `Tidemark ${tidemark}, Node ${majorOf(node)}, PostgreSQL ${postgres}`
  const links = group => group.map(({ name }) => `[${name}](data/${name}.json)`).join(', ')

  const paragraphs = groupsOf(runs, hardware).flatMap(([machine, onMachine]) => [
    `On ${machine}:`,
    groupsOf(onMachine, software)
      .map(([versions, group]) => `- ${versions}: ${links(group)}`)
      .join('\n'),
  ])
  return paragraphs.join('\n\n')
}

function groupsOf(items, keyOf) {
  return [...new Set(items.map(keyOf))].map(key => [key, items.filter(item => keyOf(item) === key)])
}
