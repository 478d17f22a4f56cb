// Measures the cost of metrics: the fenced read without any listener, with `db.stats()` (always on), and with all exports to
// Prometheus and OpenTelemetry. There is no OpenTelemetry SDK, because its cost is not ours.
import diagnostics from 'node:diagnostics_channel'
import { syncBuiltinESMExports } from 'node:module'
import { openTelemetry, prometheus } from '../dist/observe/index.js'
import { ratios } from './measure.mjs'

const listeners = []

/** Records all listeners, so that they can be removed for a while. Call it before you create the database object. */
export function recordListeners() {
  const { subscribe } = diagnostics
  diagnostics.subscribe = (name, listener) => {
    listeners.push([name, listener])
    subscribe(name, listener)
  }
  syncBuiltinESMExports()
}

/** Returns ratios to the default fenced read, with `db.stats()`. */
export async function measureMetrics(db, read, { quick, rounds, progress }) {
  const byDefault = [...listeners]
  // Created once, as in a service, so their start is not measured.
  const exporters = [await prometheus(db), await openTelemetry(db)]
  const exporting = listeners.slice(byDefault.length)
  unsubscribe(exporting)
  const variants = {
    stats: read,
    exported: {
      work: read,
      enter() {
        subscribe(exporting)
        return () => unsubscribe(exporting)
      },
    },
    silent: {
      work: read,
      enter() {
        const silenced = unsubscribe(byDefault)
        return () => subscribe(silenced)
      },
    },
  }
  const result = {}
  try {
    for (const inFlight of [1, 16]) {
      const settings = { inFlight, rounds: rounds ?? (quick ? 7 : 41), roundMs: 200, progress }
      result[inFlight] = await ratios(variants, settings)
    }
  } finally {
    for (const exporter of exporters) exporter.close()
  }
  return result
}

/** Returns the listeners that were subscribed. */
function unsubscribe(those) {
  return those.filter(([name, listener]) => diagnostics.unsubscribe(name, listener))
}

function subscribe(those) {
  for (const [name, listener] of those) diagnostics.channel(name).subscribe(listener)
}
