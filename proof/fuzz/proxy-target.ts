import { connect, type Socket } from 'node:net'
import { isDeepStrictEqual } from 'node:util'
import * as fc from 'fast-check'
import { MissingPeerError } from '../../src/core/support/errors.ts'
import { openServer } from '../../src/proxy/login/open-server.ts'
import { keysOf } from '../../src/proxy/login/scram.ts'
import { openProxy } from '../../src/proxy/open-proxy.ts'
import * as wire from '../../src/proxy/wire/index.ts'
import { startCluster } from '../../src/testing/index.ts'
import { type Finding, Tally, type Target } from './target.ts'
import { damaged, openings, passwordMessages, wellFormed } from './wire-messages.ts'
import { cutAtOnce } from './wire-target.ts'

const DEADLINE_MS = 30_000
const SCHEMA = `create role app login password 'secret'; create table items (id int primary key);
  insert into items values (1), (2), (3); grant all on items to app`
const END = Buffer.concat([wire.SYNC, wire.TERMINATE]).toString('latin1')
/** Behind these, reads need wait for neither a position nor a connection. */
const TO_FAST_PATH = ['set tidemark.guarantee = eventual', 'select count(*) from items']
  .map(text => wire.query(text).toString('latin1'))
  .join('')

type ProxyCase = readonly [kind: 'stranger' | 'garbage' | 'requests', bytes: string]

/**
 * A real proxy in front of a primary and a replica. `undefined` if PostgreSQL is not installed.
 *
 * - A `stranger` sends damaged logins. It must never be let in.
 * - `garbage` comes from a client that has logged in. Its connection must end, and no other.
 * - `requests` are well-formed, in any order. The answers must be those of the primary.
 */
export async function openProxyTarget(): Promise<Target<ProxyCase> | undefined> {
  const cluster = await startCluster({ replicas: 1 }).catch(error => {
    if (!(error instanceof MissingPeerError)) throw error
  })
  if (cluster === undefined) return undefined
  await cluster.query('primary', SCHEMA)
  await cluster.caughtUp()
  const proxy = await openProxy({ nodes: cluster.urls, port: 0, users: new Map([['app', 'secret']]), logger: { warn() {} } })
  const primaryUrl = cluster.url('primary')
  const bystander = await logIn(proxy.url)
  const seen = new Tally()

  async function play([kind, bytes]: ProxyCase): Promise<Finding | undefined> {
    seen.count(kind)
    if (kind === 'stranger') {
      const answer = await answerOf(connect(proxy.port, proxy.host).end(bytes, 'latin1'))
      return answer.includes(wire.authentication(wire.AUTH.ok))
        ? { kind: 'accepted', message: 'a stranger is let in' }
        : undefined
    }
    if (kind === 'garbage') return void (await answerOf((await logIn(proxy.url)).end(bytes, 'latin1')))
    const [found, expected] = await Promise.all([transcriptOf(proxy.url, bytes), transcriptOf(primaryUrl, bytes)])
    if (isDeepStrictEqual(found, expected)) return undefined
    if (lacksFinishedPortal(found, expected)) return void seen.count('limit: a finished portal may be gone')
    return {
      kind: 'accepted',
      message: `the proxy answers\n${JSON.stringify(found)}\nand the primary\n${JSON.stringify(expected)}`,
    }
  }

  const requests = fc.array(wellFormed, { minLength: 1, maxLength: 8 })
  const onEitherWay = (bytes: fc.Arbitrary<string>) => fc.tuple(fc.constantFrom('', TO_FAST_PATH), bytes).map(all => all.join(''))
  return {
    name: 'proxy',
    seen,
    turns: 3,
    deadlineMs: DEADLINE_MS,
    cases: fc.oneof(
      fc.tuple(fc.constant('stranger'), damaged(fc.tuple(openings, fc.oneof(openings, passwordMessages), passwordMessages))),
      fc.tuple(fc.constant('garbage'), onEitherWay(damaged(requests))),
      fc.tuple(fc.constant('requests'), onEitherWay(requests.map(all => all.join('')))),
    ),
    async check(input) {
      const { reads } = proxy.fastPath
      const finding = await play(input)
      seen.count('reads on the fast path', proxy.fastPath.reads - reads)
      return finding ?? ((await isServed(bystander)) ? undefined : { kind: 'crash', message: 'another client is not served' })
    },
    async close() {
      bystander.destroy()
      await proxy.close()
      await cluster.close()
    },
  }
}

async function logIn(url: string): Promise<Socket> {
  const credential = { keys: (salt: string, iterations: number) => keysOf('secret', salt, iterations) }
  const login = { user: 'app', database: 'postgres', parameters: new Map(), credential }
  return (await openServer(url, login, AbortSignal.timeout(DEADLINE_MS))).socket
}

/** All that arrives until the connection ends. */
function answerOf(socket: Socket): Promise<Buffer> {
  const chunks: Buffer[] = []
  socket.on('error', () => {}).on('data', (chunk: Buffer) => chunks.push(chunk))
  return new Promise(resolve => socket.on('close', () => resolve(Buffer.concat(chunks))).resume())
}

async function transcriptOf(url: string, requests: string): Promise<string[]> {
  const socket = await logIn(url)
  socket.write(requests + END, 'latin1')
  const isReport = (type?: number) => type === wire.BACK.error || type === wire.BACK.notice
  const shown = (message: Buffer) => (isReport(message[0]) ? wire.readError(message).code : message.toString('latin1', 5))
  return cutAtOnce(await answerOf(socket)).map(message => String.fromCharCode(message[0]!) + shown(message))
}

/** Whether the answers first differ at an Execute of a portal that has completed. A suspended one must stay, even if it is empty. */
function lacksFinishedPortal(found: readonly string[], expected: readonly string[]): boolean {
  const at = found.findIndex((message, index) => message !== expected[index])
  const isRefused = found[at] === 'E34000'
  const hasNoRows = expected[at] === 'CSELECT 0\0' || expected[at] === 'E55000'
  const wasSuspended = expected.slice(0, at).includes('s')
  return isRefused && hasNoRows && !wasSuspended
}

function isServed(socket: Socket): Promise<boolean> {
  return new Promise(resolve => {
    let answer = ''
    const end = () => {
      socket.off('data', take).off('close', end)
      resolve(answer.includes('SELECT 3'))
    }
    const take = (chunk: Buffer) => {
      answer += chunk.toString('latin1')
      if (answer.endsWith('Z\0\0\0\x05I')) end()
    }
    if (socket.destroyed) end()
    else socket.on('data', take).on('close', end).resume().write(wire.query('select id from items'))
  })
}
