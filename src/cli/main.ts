#!/usr/bin/env node
import { existsSync } from 'node:fs'
import { createRequire } from 'node:module'
import { constants } from 'node:os'
import { builtInPeers } from '../core/support/require-peer.ts'
import { ownDriver } from '../proxy/own-driver.ts'
import { EXIT } from './command.ts'
import { runCommandLine } from './command-line.ts'
import { Terminal } from './terminal.ts'

/**
 * Returns an `AbortSignal` that aborts at the first Ctrl-C. The command then stops and cleans up. A second Ctrl-C
 * ends the process at once. Even then, the PostgreSQL servers of a demo are removed.
 */
function interruption(): AbortSignal {
  const controller = new AbortController()
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
    process.on(signal, () => {
      if (signal === 'SIGHUP' && terminal.onHangUp !== undefined) return terminal.onHangUp()
      if (controller.signal.aborted) process.exit(128 + constants.signals[signal])
      controller.abort(signal)
    })
  }
  return controller.signal
}

// `scripts/bundle.mjs` puts copies beside the bundled command. An application's own versions may be too old for it.
const METRICS = './built-in-prom-client.cjs'
if (existsSync(new URL(METRICS, import.meta.url))) {
  builtInPeers.set('pg', ownDriver).set('prom-client', () => createRequire(import.meta.url)(METRICS))
}

// The reader of a pipe may stop early (`| head`). That is no error.
process.stdout.on('error', error => process.exit((error as NodeJS.ErrnoException).code === 'EPIPE' ? EXIT.OK : EXIT.FAILED))

const { stdout, stderr, env } = process
const terminal = new Terminal({ stdout, stderr, env, signal: interruption() })
process.exitCode = await runCommandLine(process.argv.slice(2), terminal)
