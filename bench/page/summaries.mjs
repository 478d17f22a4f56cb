// The measured sentences of docs/performance.md.
import { distinct, percent, table } from '../markdown.mjs'

/** The range of the default's whole requests, and that of its other rows. A row whose control is off does not count. */
export function cpuInNode({ ratios }) {
  const { request, sequelize, requestInSession: _, requestWaiting: __, ...statements } = ratios
  const span = rows => {
    const valid = rows.flatMap(Object.values).filter(({ control }) => !control.isOff)
    const all = valid.map(({ cpu }) => cpu.ratio)
    const [least, most] = [Math.min(...all), Math.max(...all)].map(ratio => ratio.toFixed(1))
    return least === most ? `${least} times` : `${least} to ${most} times`
  }

  return [
    `In Node, a simple request takes ${span([request, sequelize])} the CPU that it takes with a plain \`pg\` pool.`,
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
    `and ${highest('MySQL')} on ${mysql}.**`,
  ].join('\n')
}

export function polling({ rows }) {
  const cellsOf = engine => rows.filter(row => row.engine === engine).map(({ cpuMs }) => percent(cpuMs / 1_000, 2))
  const titles = ["Share of one of the primary's cores", ...distinct(rows, 'guarantee').map(name => `\`${name}\``)]
  return table(
    titles,
    distinct(rows, 'engine').map(engine => [engine, ...cellsOf(engine)]),
  )
}

/** Names each machine once, with the results that it has produced. `runs`: each benchmark's `name`, and its result's `machine`. */
export function sources(runs) {
  const hardware = ({ cpu, cores }) => `${cpu} with ${cores} cores`
  const software = ({ tidemark, node }) => `Tidemark ${tidemark}, Node ${node.replace(/^v|\..*/g, '')}`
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
