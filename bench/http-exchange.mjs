// Measures what a session costs a request: the same handler of `node:http` with and without `readYourWrites`, over the loopback
// device, and the exchange alone. The handler uses no database. Its session does nothing, or enters a write into its history.
import { AsyncLocalStorage } from 'node:async_hooks'
import { createServer } from 'node:http'
import { connect } from 'node:net'
import { Position } from '../dist/core/position/position.js'
import { tokenExchange } from '../dist/http/exchange.js'
import { readYourWrites, sessionOf } from '../dist/http/node.js'
import { addedCpu, cpuMicroseconds, round } from './measure.mjs'

const LINEAGE = '7000000000000000001/1'
const USER = 'user 1'
const BODY = 'done'

let offset = 1_000n
const write = session => session.wrote(Position.at(LINEAGE, offset++))

/** Returns the headers of a client that has written. The token is in a cookie, beside other cookies, or in a header. */
function clients(db) {
  const session = db.session(undefined, { user: USER })
  session.settle(Position.at(LINEAGE, 900n), session.doubts)
  const token = session.token()
  return {
    cookie: { Cookie: `theme=dark; tidemark.${token.slice(-8)}=${token}; sid=0123456789abcdef` },
    header: { 'Tidemark-Token': token },
  }
}

/** Returns `{ name: [without a session, with a session] }`, and a function that closes everything. */
export async function httpPaths(db) {
  const handler = (_req, res) => {
    res.end(BODY)
  }
  const writing = (req, res) => {
    write(sessionOf(db, req))
    res.end(BODY)
  }
  const withSession = readYourWrites(db, { user: () => USER })
  const origins = await Promise.all([handler, withSession(handler), withSession(writing)].map(listening))
  const paths = {}
  for (const [carrier, headers] of Object.entries(clients(db))) {
    const [bare, read, written] = origins.map(({ requester }) => requester(headers))
    paths[`${carrier}Read`] = [bare, read]
    paths[`${carrier}Write`] = [bare, written]
  }
  return {
    paths,
    close() {
      for (const origin of origins) origin.close()
    },
  }
}

async function listening(listener) {
  const server = createServer(listener)
  await new Promise(resolve => server.listen(0, '127.0.0.1', resolve))
  const sockets = []
  return {
    /** Sends the same bytes each time, on one connection, and waits for the answer. */
    requester(headers) {
      const lines = Object.entries({ Host: 'localhost', ...headers }).map(([name, value]) => `${name}: ${value}\r\n`)
      const bytes = Buffer.from(`GET / HTTP/1.1\r\n${lines.join('')}\r\n`)
      const socket = connect(server.address().port, '127.0.0.1').setNoDelay()
      sockets.push(socket)
      let answered
      socket.on('data', part => {
        if (part.subarray(-BODY.length).equals(Buffer.from(BODY))) answered()
      })
      return () => {
        socket.write(bytes)
        return new Promise(resolve => {
          answered = resolve
        })
      }
    },
    close() {
      for (const socket of sockets) socket.destroy()
      server.close()
    },
  }
}

/**
 * Returns CPU microseconds: `added` to a request of `node:http`, and of the exchange `alone`. `asyncHooks` is the cost of any
 * AsyncLocalStorage in the process. Sessions need one, and so do most applications. So it is not part of `added`.
 */
export async function measureHttpExchange(db, { quick, rounds, progress }) {
  const { paths, close } = await httpPaths(db)
  const settings = { inFlight: 1, rounds: rounds ?? (quick ? 7 : 21), roundMs: quick ? 200 : 300, progress }
  const added = {}
  try {
    // Measure this first: after the first session, the hooks stay active.
    const [bare] = paths.cookieRead
    added.asyncHooks = (await addedCpu({ bare, hooked: { work: bare, enter: hook } }, settings)).hooked
    for (const [name, [bare, work]] of Object.entries(paths)) {
      added[name] = (await addedCpu({ bare, [name]: work }, settings))[name]
    }
  } finally {
    close()
  }
  return { added, alone: measureAlone(db) }
}

function hook() {
  const storage = new AsyncLocalStorage()
  storage.run({}, () => {})
  return () => storage.disable()
}

function measureAlone(db) {
  const open = tokenExchange(db)
  const response = { get: () => null, set() {}, append() {} }
  const result = {}
  for (const [carrier, headers] of Object.entries(clients(db))) {
    const request = { get: name => headers[name] ?? null }
    for (const [kind, work] of Object.entries({ Read: () => {}, Write: write })) {
      const exchange = () => {
        const { session, apply, finish } = open(request, { user: USER })
        session.run(() => work(session))
        apply(response)
        finish()
      }
      result[carrier + kind] = round(cpuMicroseconds(exchange), 1)
    }
  }
  return result
}
