// Requests arrive at a fixed rate, however slow the machine is. Near its limit they queue for a core, and their time then measures
// the machine instead of the solution. So a result holds no time from a saturated machine. Linux only: it reads /proc.
import { readFileSync } from 'node:fs'
import { median, round } from './measure.mjs'
import { cpuUsOf } from './proxy/processes.mjs'

/** With random arrivals on two cores, a request at this utilisation waits about as long as it runs. */
const MAX_BUSY = 0.7
const MS_PER_TICK = 10

/**
 * Returns a function that tells the utilisation since this call, from 0 to 1. That is the greatest of three: all cores, with
 * other programs' load; this process's event loop; and the one core that the proxy with `proxyPid` can use.
 */
export function watchBusy(proxyPid) {
  const sample = () => ({ at: performance.now(), idleMs: idleMsPerCore(), proxyMs: proxyPid ? cpuUsOf(proxyPid) / 1_000 : 0 })
  const before = sample()
  const loop = performance.eventLoopUtilization()
  return () => {
    const after = sample()
    const share = key => (after[key] - before[key]) / (after.at - before.at)
    return round(Math.max(1 - share('idleMs'), share('proxyMs'), performance.eventLoopUtilization(loop).utilization), 2)
  }
}

/** A core that waits for the disk is idle, too. */
function idleMsPerCore() {
  const [all, ...cores] = readFileSync('/proc/stat', 'utf8').match(/^cpu.*/gm)
  const [idle, ioWait] = all.split(/ +/).slice(4).map(Number)
  return ((idle + ioWait) * MS_PER_TICK) / cores.length
}

const quietOf = samples => samples.filter(({ busy }) => busy <= MAX_BUSY)

/** False if `busy` is low enough in at least half of the samples. */
export function isSaturated(samples) {
  return samples.length === 0 || quietOf(samples).length * 2 < samples.length
}

/** The median of the time `key` in the samples whose `busy` is low enough. `null` unless at least half of them are. */
export function unsaturatedMs(samples, key) {
  return isSaturated(samples) ? null : round(median(quietOf(samples).map(sample => sample[key])), 2)
}
