/** Every form of `writeHead` gives the same response behind the middleware as without it, apart from Tidemark's own headers. */
import { once } from 'node:events'
import * as http from 'node:http'
import * as http2 from 'node:http2'
import type { AddressInfo } from 'node:net'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { beforeHeaders } from '../../src/http/frameworks/before-headers.ts'
import { readYourWrites } from '../../src/http/node.ts'
import { TestDatabase } from './fixtures.ts'

/** An application may use one array for all its responses. */
const COOKIES = Object.freeze(['a=1', 'b=2'])

const HEADERS = {
  object: { Location: '/next', 'Cache-Control': 'no-store', 'X-Count': 1, 'Set-Cookie': COOKIES },
  'two spellings': { 'Set-Cookie': 'a=1', 'set-cookie': 'b=2' },
  list: ['Location', '/next', 'Set-Cookie', 'a=1', 'set-cookie', 'b=2'],
  'list with an array': ['Set-Cookie', COOKIES, 'Set-Cookie', 'c=3'],
  pairs: [
    ['Location', '/next'],
    ['Set-Cookie', 'a=1'],
    ['Set-Cookie', ['b=2', 'c=3']],
  ],
  'empty list': [],
}

const ARGUMENTS: Record<string, (headers: unknown) => unknown[]> = {
  '(status, headers)': headers => [headers],
  '(status, headers, undefined)': headers => [headers, undefined],
  '(status, message, headers)': headers => ['Made', headers],
  "(status, '', headers)": headers => ['', headers],
  '(status, undefined, headers)': headers => [undefined, headers],
  '(status, null, headers)': headers => [null, headers],
  '(status, ignored, headers)': headers => [{ 'X-Ignored': 'yes' }, headers],
}

interface Form {
  readonly name: string
  readonly args: readonly unknown[]
  readonly method?: string
  readonly isAfterSetHeader?: boolean
  readonly isHttp1Only?: boolean
}

const FORMS: readonly Form[] = [
  { name: '(status)', args: [] },
  { name: '(status, message)', args: ['Made'] },
  { name: '(status, undefined, undefined)', args: [undefined, undefined] },
  { name: '(status, null)', args: [null], isHttp1Only: true },
  { name: '(status, headers, null)', args: [HEADERS.object, null], isHttp1Only: true },
  ...('writeHeader' in http.ServerResponse.prototype
    ? [{ name: 'the alias writeHeader', args: [HEADERS.object], method: 'writeHeader', isHttp1Only: true }]
    : []),
  ...Object.entries(ARGUMENTS).flatMap(([form, argsWith]) => [
    ...Object.entries(HEADERS).map(([kind, headers]) => ({ name: `${form} with ${kind}`, args: argsWith(headers) })),
    ...[HEADERS.object, HEADERS['two spellings'], ['Set-Cookie', 'a=1']].map((headers, at) => ({
      name: `${form} after setHeader, ${at + 1}`,
      args: argsWith(headers),
      isAfterSetHeader: true,
    })),
  ]),
]

const db = new TestDatabase()

async function respond(req: http.IncomingMessage, res: http.ServerResponse): Promise<void> {
  const { args, method = 'writeHead', isAfterSetHeader } = FORMS[Number(req.url!.slice(1))]!
  if (isAfterSetHeader) for (const name of ['Set-Cookie', 'X-Earlier']) res.setHeader(name, 'earlier=1')
  if (db.currentSession !== undefined) await db.write()

  try {
    // Node's own HTTP/2 server appends to the arrays that it is given.
    const given = db.currentSession === undefined ? structuredClone(args) : args
    Reflect.apply(Reflect.get(res, method), res, [201, ...given]).end('made')
  } catch (error) {
    res.statusCode = 500
    res.end(String(error))
  }
}

interface Received {
  readonly status: unknown
  readonly message?: string | undefined
  readonly headers: http.IncomingHttpHeaders
}

async function overHttp1(port: number, method: string, path: string): Promise<Received> {
  const [response] = await once(http.request({ host: '127.0.0.1', port, method, path, agent: false }).end(), 'response')
  await once(response.resume(), 'end')
  return { status: response.statusCode, message: response.statusMessage, headers: response.headers }
}

async function overHttp2(port: number, method: string, path: string): Promise<Received> {
  const client = http2.connect(`http://127.0.0.1:${port}`)
  try {
    const stream = client.request({ ':method': method, ':path': path }).end()
    const [[headers]] = await Promise.all([once(stream, 'response'), once(stream.resume(), 'end')])
    return { status: headers[':status'], headers }
  } finally {
    client.close()
  }
}

const isToken = (cookie: string) => cookie.startsWith('tidemark')

/** The middleware also keeps a response with a token from shared caches. */
function applicationsPart({ status, message, headers }: Received) {
  const cookies = headers['set-cookie']?.filter(cookie => !isToken(cookie)) ?? []
  const others = Object.entries(headers).filter(([name]) => name === 'location' || name.startsWith('x-'))
  return { status, message, cookies, ...Object.fromEntries(others), isStored: !headers['cache-control']?.includes('no-store') }
}

test('a response without a request takes headers, as the mocks of unit tests do', () => {
  const res = Object.assign(new http.ServerResponse({ method: 'GET' } as never), {
    req: undefined,
  }) as unknown as http.ServerResponse
  beforeHeaders(res, () => res.setHeader('X-Added', 'yes'))

  res.writeHead(201, { Location: '/next' })

  expect(res.getHeaders()).toEqual({ location: '/next', 'x-added': 'yes' })
})

describe.each([
  { version: 1, create: http.createServer, send: overHttp1 },
  { version: 2, create: http2.createServer as unknown as typeof http.createServer, send: overHttp2 },
])('HTTP/$version', ({ version, create, send }) => {
  const servers = [create(respond), create(readYourWrites(db)(respond))]
  beforeAll(() => Promise.all(servers.map(server => once(server.listen(0, '127.0.0.1'), 'listening'))))
  afterAll(() => Promise.all(servers.map(server => new Promise(closed => server.close(closed)))))

  test.for(FORMS.filter(form => version === 1 || !form.isHttp1Only))('$name', async form => {
    for (const method of ['GET', 'POST']) {
      const ports = servers.map(server => (server.address() as AddressInfo).port)
      const [plain, wrapped] = await Promise.all(ports.map(port => send(port, method, `/${FORMS.indexOf(form)}`)))

      expect(plain!.status).toBe(201)
      expect(applicationsPart(wrapped!)).toEqual(applicationsPart(plain!))
      expect(wrapped!.headers['set-cookie']?.some(isToken)).toBe(true)
    }
  })
})
