// Where a result was measured, and how busy the machine was.
import { cpus } from 'node:os'
import { round } from './measure.mjs'

/** Returns the major version of the cluster's PostgreSQL. */
export async function postgresOf(cluster) {
  const [{ version }] = await cluster.query('primary', `select current_setting('server_version_num')::int / 10000 as version`)
  return version
}

export function machine(postgres) {
  return { cpu: cpus()[0].model.trim(), cores: cpus().length, node: process.version, postgres, date: new Date().toISOString() }
}

/** Returns a function that tells the share of all processors' time that was in use since this call. */
export function watchProcessors() {
  const before = ticks()
  return () => {
    const after = ticks()
    return round(1 - (after.idle - before.idle) / (after.all - before.all), 2)
  }
}

function ticks() {
  const times = cpus().map(cpu => cpu.times)
  const sum = values => values.reduce((total, each) => total + each, 0)
  return { idle: sum(times.map(({ idle }) => idle)), all: sum(times.flatMap(Object.values)) }
}
