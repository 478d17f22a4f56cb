// What Linux tells of another process.
import { readdirSync, readFileSync } from 'node:fs'

const US_PER_TICK = 10_000

/** The CPU time of a process and of all its children, in microseconds. */
export function cpuUsOf(pid) {
  const fields = readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ').at(-1).split(' ')
  // In user and in kernel mode: its own time, and that of children that have ended.
  const own = fields.slice(11, 15).reduce((sum, ticks) => sum + ticks * US_PER_TICK, 0)
  return childrenOf(pid).reduce((sum, child) => sum + cpuUsOf(child), own)
}

const childrenOf = pid => readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').match(/\d+/g) ?? []

/**
 * Returns a function that tells how many microseconds the children of a process have run since this call. It is exact, where
 * `cpuUsOf` counts ticks. But it misses children that have ended.
 */
export function watchChildren(pid) {
  const before = runTimes(pid)
  return () => [...runTimes(pid)].reduce((sum, [child, us]) => sum + us - (before.get(child) ?? 0), 0)
}

/** As `watchChildren`, and with the children that have ended. Their sum is exact to a tick. */
export function watchAllChildren(pid) {
  const total = () => {
    for (;;) {
      const living = runTimes(pid)
      const [user, kernel] = readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ').at(-1).split(' ').slice(13, 15).map(Number)
      // A child that has ended in between would count twice.
      if (childrenOf(pid).length === living.size)
        return [...living.values()].reduce((sum, us) => sum + us, (user + kernel) * US_PER_TICK)
    }
  }
  const before = total()
  return () => total() - before
}

/** As `watchChildren`, for a server with threads. `named` selects them by their name. */
export function watchThreads(pid, named = /./) {
  const isSelected = id => named.test(readFileSync(`/proc/${pid}/task/${id}/comm`, 'utf8'))
  const threads = () => readdirSync(`/proc/${pid}/task`).filter(isSelected)
  const times = () => new Map(threads().map(id => [id, runUsOf(`${pid}/task/${id}`)]))

  const before = times()
  return () => [...times()].reduce((sum, [id, us]) => sum + us - (before.get(id) ?? 0), 0)
}

/** The exact CPU time of a process with one thread, in microseconds. */
export const runUsOf = pid => Number.parseInt(readFileSync(`/proc/${pid}/schedstat`, 'utf8'), 10) / 1_000

/** The CPU time of each living child in microseconds, by its process id as a string. */
export function runTimes(pid) {
  const times = new Map()
  for (const child of childrenOf(pid)) {
    try {
      times.set(child, runUsOf(child))
    } catch {
      // It has just ended.
    }
  }
  return times
}

/** The resident memory in megabytes: now, and at its highest so far. */
export const residentMb = pid => megabytes(pid, /^VmRSS:\s*(\d+)/m)
export const peakMb = pid => megabytes(pid, /^VmHWM:\s*(\d+)/m)

function megabytes(pid, field) {
  return Math.round(field.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))[1] / 1_024)
}
