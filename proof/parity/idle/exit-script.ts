/** A script that reads once, and then does other work until its idle connection has timed out. It must end by itself. */
import { readFileSync, writeSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { openPool, type PoolSetup } from './open-pool.ts'

export interface ExitSetup extends PoolSetup {
  /** Whether the other work blocks the event loop, so that all timers are overdue afterwards. */
  readonly blocks: boolean
  readonly closes: boolean
}

const setup: ExitSetup = JSON.parse(process.argv[2]!)
const workMs = 2 * setup.limits.idleTimeoutMillis!

const pool = await openPool(setup)
await pool.read()

// No timer runs until the parent has frozen the server and ended this script's input.
writeSync(1, 'has read\n')
readFileSync(0)

if (setup.blocks) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, workMs)
await sleep(workMs)
if (setup.closes) await pool.close()
