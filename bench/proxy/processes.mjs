// What Linux tells of another process.
import { readFileSync } from 'node:fs'

const US_PER_TICK = 10_000

/** The CPU time of a process and of all its children, in microseconds. */
export function cpuUsOf(pid) {
  const fields = readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ').at(-1).split(' ')
  // In user and in kernel mode: its own time, and that of children that have ended.
  const own = fields.slice(11, 15).reduce((sum, ticks) => sum + ticks * US_PER_TICK, 0)
  const children = readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').match(/\d+/g) ?? []
  return children.reduce((sum, child) => sum + cpuUsOf(child), own)
}

/** The resident memory in megabytes. */
export function residentMb(pid) {
  return Math.round(/^VmRSS:\s*(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))[1] / 1_024)
}
