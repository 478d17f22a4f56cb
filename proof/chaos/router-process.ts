/** One router: a process that runs the application. It ends when its parent ends. */
import { subscribe } from 'node:diagnostics_channel'
import type { Events } from '../../src/core/events/events.ts'
import { type ApplicationConfig, startApplication } from './application.ts'
import { startProxyApplication } from './proxy-application.ts'

const config = JSON.parse(process.argv[2]!) as ApplicationConfig

// The parent process has ended.
process.on('disconnect', () => process.exit())

let stop: (() => Promise<void>) | undefined
process.on('SIGTERM', () => {
  void (stop?.() ?? Promise.resolve()).finally(() => process.exit())
})

const starting = config.proxyPorts ? startProxyApplication(config, config.proxyPorts) : startApplication(config)
starting.then(
  started => {
    stop = started
    process.send?.('listening')
    // The parent counts, since this process may be killed.
    subscribe('tidemark:acknowledged', event => {
      if ((event as Events['tidemark:acknowledged']).skipped?.length) process.send?.('skipped')
    })
  },
  (error: unknown) => {
    process.stderr.write(`${String(error)}\n`)
    process.exit(1)
  },
)
