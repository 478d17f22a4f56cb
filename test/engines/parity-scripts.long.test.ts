/** A script that checks out a client for each statement gets a plain pool's answers or a refusal, and nothing else. */
import * as fc from 'fast-check'
import mysql from 'mysql2'
import pg from 'pg'
import { expect, test } from 'vitest'
import { play, REFUSED, SCRIPT_SCHEMA, scriptsOf } from '../../proof/parity/scripts.ts'
import { describeEachEngine, type Servers } from '../orm/servers.ts'
import { IS_NIGHTLY } from '../support/nightly.ts'
import { inCheckout, openOn, startRequests } from '../support/scripts.ts'

const SCRIPTS = IS_NIGHTLY ? 200 : 25

async function onPlainPool({ engine, login }: Servers, script: readonly string[]) {
  const pool = engine === 'postgres' ? new pg.Pool(login()) : mysql.createPool(login())
  const answers = await play(script, text => inCheckout(pool, text))
  await new Promise(resolve => pool.end(resolve as () => void))
  return answers
}

/** Returns the committed rows, and removes them. It waits for the last script's connection to end. */
async function takeEntries({ engine, cluster }: Servers) {
  const lock = engine === 'postgres' ? 'SELECT pg_advisory_xact_lock(7)' : "DO GET_LOCK('job', 60), RELEASE_LOCK('job')"
  await cluster.query('primary', lock)
  const rows = await cluster.query('primary', 'SELECT n FROM entries ORDER BY n')
  await cluster.query('primary', 'DELETE FROM entries')
  return rows
}

describeEachEngine(
  'a script with a checkout for each statement',
  servers => {
    test.for([
      ['a request', {}],
      ['a session', { replicas: [] }],
      ['other work', {}],
    ] as const)('in %s is right or refused', { timeout: 600_000 }, async ([caller, options]) => {
      const inRequest = await startRequests()
      let refused = 0

      const property = fc.asyncProperty(scriptsOf(servers.engine), async script => {
        const expected = await onPlainPool(servers, script)
        const expectedEntries = await takeEntries(servers)

        const db = openOn(servers, options)
        await db.ready
        const run = () => play(script, text => inCheckout(db.pool, text))
        const answers = await (caller === 'a request' ? inRequest(run) : caller === 'a session' ? db.session().run(run) : run())
        await db.close()
        const entries = await takeEntries(servers)

        const isRefused = answers.at(-1) === REFUSED
        const both = JSON.stringify({ answers, expected })
        if (isRefused) expect(answers.slice(0, -1), both).toEqual(expected.slice(0, answers.length - 1))
        else expect([answers, entries], both).toEqual([expected, expectedEntries])
        if (isRefused) refused++
      })
      await fc.assert(property, { numRuns: SCRIPTS, includeErrorInReport: true })

      // Only other work refuses a tenant's state as such. Elsewhere it takes a procedure that uses its own.
      expect(refused).toBeLessThan(caller === 'other work' ? SCRIPTS : SCRIPTS / 2)
    })
  },
  engine => SCRIPT_SCHEMA[engine],
)
