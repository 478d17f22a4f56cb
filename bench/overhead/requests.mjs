// What a whole HTTP request pays. Each way has a process of its own: a session's asynchronous context costs every promise there.
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { Agent, get } from 'node:http'
import { text } from 'node:stream/consumers'
import { IN_FLIGHT } from '../cases.mjs'
import { isChosen, ratios } from '../measure.mjs'

/** Requests. V8 compiles a function only after thousands of calls. */
const WARM_UP = 6_000
const ROWS = 2_000
const SCHEMA = `
  CREATE TABLE notes (id int PRIMARY KEY, owner int, body text);
  CREATE INDEX ON notes (owner);
  INSERT INTO notes SELECT i, i % 100, repeat('x', 100) FROM generate_series(0, ${ROWS - 1}) i;
  ANALYZE notes`

/** Each program's rows. Their baseline is the same program without Tidemark. */
const PROGRAMS = {
  'application.mjs': ['request', 'requestWaiting'],
  'sequelize-application.mjs': ['sequelize'],
}

/** Returns rows like those of `measureRatios` in overhead.mjs. */
export async function measureRequests(cluster, settings) {
  await cluster.query('primary', SCHEMA)
  await cluster.caughtUp()

  const rows = {}
  for (const [program, ways] of Object.entries(PROGRAMS)) {
    const chosen = ways.filter(way => isChosen(way, settings.only))
    if (chosen.length > 0) Object.assign(rows, await measureProgram(program, chosen, cluster, settings))
  }
  return rows
}

async function measureProgram(program, ways, cluster, { quick, rounds, progress }) {
  const applications = {}
  try {
    for (const way of ['raw', ...ways]) {
      progress(`${way}: warming up`)
      applications[way] = await started(program, way, cluster)
      for (let sent = 0; sent < (quick ? 200 : WARM_UP); sent += IN_FLIGHT)
        await Promise.all(Array.from({ length: IN_FLIGHT }, applications[way].work))
    }
    const settings = { inFlight: IN_FLIGHT, rounds: rounds ?? (quick ? 7 : 21), roundMs: quick ? 200 : 1_000, progress }
    const results = Object.entries(await ratios(applications, settings))
    return Object.fromEntries(results.map(([way, result]) => [way, { [IN_FLIGHT]: result }]))
  } finally {
    await Promise.all(Object.values(applications).map(each => each.close()))
  }
}

async function started(program, way, cluster) {
  const child = fork(new URL(program, import.meta.url), [way, ...cluster.urls])
  const ended = once(child, 'exit')
  const failed = () => Promise.reject(new Error(`the application '${way}' has ended`))
  const answer = async () => (await Promise.race([once(child, 'message'), ended.then(failed)]))[0]
  const port = await answer()
  // With a time-out, the agent closes idle connections before the server does.
  const agent = new Agent({ keepAlive: true, timeout: 4_000 })
  let sent = 0
  return {
    async work() {
      const [response] = await once(get({ host: '127.0.0.1', port, path: `/${sent++ % ROWS}`, agent }), 'response')
      const body = await text(response)
      if (response.statusCode !== 200) throw new Error(`${way}: ${body}`)
    },
    cpuUsage() {
      child.send('cpu')
      return answer()
    },
    close() {
      agent.destroy()
      if (child.connected) child.disconnect()
      return ended
    },
  }
}
