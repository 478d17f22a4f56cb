/** What happens at the proxy before the first statement. */

import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { once } from 'node:events'
import { chmodSync } from 'node:fs'
import { connect, type Socket } from 'node:net'
import { connect as connectTls } from 'node:tls'
import pg from 'pg'
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest'
import { Conversation } from '../../src/proxy/login/conversation.ts'
import { withLibpqModes } from '../../src/proxy/login/destination.ts'
import { openServer } from '../../src/proxy/login/open-server.ts'
import * as scram from '../../src/proxy/login/scram.ts'
import { openProxy, type ProxyOptions, type RunningProxy } from '../../src/proxy/open-proxy.ts'
import * as wire from '../../src/proxy/wire/index.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { createWorkspace } from '../../src/testing/workspace.ts'
import { tlsMissing } from '../support/tls-only.ts'
import { selfSigned } from './certificate.ts'
import { psqlMissing, runPsql } from './psql.ts'
import { RawClient } from './raw-client.ts'

/** SASLprep changes the first. It would change the second, but forbids its last character. */
const [PREPARED, FORBIDDEN] = ['\u2168\u00a0pa\u00adß', '\u2168\u{1f600}']
const PATIENT = { pollTimeoutMs: 60_000, connectTimeoutMs: 60_000, loginTimeoutMs: 60_000 }
const NEVER = new AbortController().signal

let cluster: Cluster
let workspace: Awaited<ReturnType<typeof createWorkspace>>
let users: Map<string, string>
let plain: RunningProxy
const cleanups: (() => unknown)[] = []

const onServer = (sql: string) => cluster.query<{ value: string }>('primary', sql)
const start = (options: Partial<ProxyOptions> = {}) =>
  openProxy({ nodes: cluster.urls, port: 0, users, logger: { warn() {} }, ...PATIENT, ...options })

async function another(options: Partial<ProxyOptions>): Promise<RunningProxy> {
  const proxy = await start(options)
  cleanups.push(() => proxy.close())
  return proxy
}

async function open(config: pg.ClientConfig = {}, { host, port } = plain): Promise<pg.Client> {
  const client = new pg.Client({ host, port, user: 'ann', password: 'secret', database: 'postgres', ...config })
  cleanups.push(() => client.end())
  await client.on('error', () => {}).connect()
  return client
}

const userOf = async (client: Promise<pg.Client>) => (await (await client).query('select current_user')).rows[0].current_user

const psql = async ({ port }: RunningProxy, options: string, password?: string) =>
  (await runPsql(port, options, 'select current_user', password)).stdout.trim()

function raw({ port, host } = plain): Conversation {
  const socket = connect(port, host)
  cleanups.push(() => socket.destroy())
  return new Conversation(socket, NEVER)
}

async function refusalOf(talk: Conversation, ...messages: Buffer[]) {
  talk.send(...messages)
  for (;;) {
    const message = await talk.next()
    if (message[0] === wire.BACK.error) return wire.readError(message)
  }
}

const sleepers = () => onServer(`select from pg_stat_activity where wait_event = 'PgSleep'`)

/** Sends a cancel request without TLS. `wrongBits` are flipped in its secret. */
async function cancel(proxy: RunningProxy, client: pg.Client, wrongBits = 0): Promise<void> {
  const { processID, secretKey } = client as pg.Client & { processID: number; secretKey: number }
  const talk = raw(proxy)
  talk.send(wire.cancelRequest(Buffer.from(wire.int32(processID) + wire.int32(secretKey ^ wrongBits), 'latin1')))
  await expect(talk.some()).rejects.toThrow('closed')
}

const startup = (version?: number, ...more: [string, string][]) => wire.startupMessage([['user', 'ann'], ...more], version)

beforeAll(async () => {
  workspace = await createWorkspace()
  // The server may run as another user.
  chmodSync(workspace.directory, 0o777)
  cluster = await startCluster({ replicas: 0 })
  await onServer(`create role ann login password 'secret'; create role stored login password 'secret';
    create role unlisted login password 'secret'; create role changed login password 'new'; create role trusted login;
    create role clear login password 'secret'; create role "jörg" login password '${PREPARED}';
    create role emoji login password '${FORBIDDEN}';
    set password_encryption = md5; create role old login password 'secret'; create role hashed login password 'secret'`)
  const secretOf = async (role: string) =>
    (await onServer(`select rolpassword as value from pg_authid where rolname = '${role}'`))[0]!.value
  const passwords = { ann: 'secret', changed: 'secret', trusted: 'secret', clear: 'secret', old: 'secret' }
  const copied = { stored: await secretOf('stored'), hashed: await secretOf('hashed'), unlisted: '' }
  users = new Map(Object.entries({ ...passwords, ...copied, jörg: PREPARED, emoji: FORBIDDEN }))
  const rules = ['host all trusted all trust', 'host all clear all password', 'host all all all md5', 'local all all md5']
  await onServer(
    `copy (values ('${rules.join("'), ('")}')) to '${(await onServer("select current_setting('hba_file') as value"))[0]!.value}'`,
  )
  await onServer(`alter system set unix_socket_directories = '${workspace.directory}'`)
  await cluster.restart('primary')
  plain = await start()
})

afterEach(async () => {
  for (const cleanup of cleanups.splice(0).reverse()) await cleanup()
})

afterAll(async () => {
  await plain?.close()
  await cluster?.close()
  await workspace?.remove()
})

describe('a user logs in', () => {
  test.each([
    ['with a password, by SCRAM at the server', 'ann'],
    ["with the server's SCRAM secret", 'stored'],
    ['with a password, by MD5 at the server', 'old'],
    ['with an MD5 hash', 'hashed'],
    ['with a password that the server requests in clear text', 'clear'],
    ['whom the server trusts', 'trusted'],
  ])('%s', async (_, user) => {
    expect(await userOf(open({ user }))).toBe(user)
    await expect(open({ user, password: 'wrong' })).rejects.toMatchObject({ code: '28P01' })
  })

  test('who is named in the URL', async () => {
    expect(await userOf(open({ connectionString: plain.url }))).toBe('postgres')
  })

  test("at a server's Unix socket", async () => {
    const client = await open({}, await another({ nodes: [`${cluster.url('primary')}?host=${workspace.directory}`] }))
    expect((await client.query('select current_user, inet_server_port()')).rows).toEqual([
      { current_user: 'ann', inet_server_port: null },
    ])
  })

  test.skipIf(psqlMissing)('with a password that SASLprep changes, or forbids', async () => {
    expect(await psql(plain, 'user=jörg', PREPARED)).toBe('jörg')
    expect(await psql(plain, 'user=emoji', FORBIDDEN)).toBe('emoji')
  })

  test('without a password, if the URL has none and all is on this machine', async () => {
    const nodes = [cluster.url('primary').replace(/\/\/.*@/, '//trusted@')]
    expect(await userOf(open({ user: 'trusted', password: '' }, await another({ nodes, users: undefined })))).toBe('trusted')
    await expect(start({ nodes, users: undefined, host: '0.0.0.0', allowPlaintext: true })).rejects.toThrow(
      'no client would be able to log in',
    )
  })
})

describe("the error is PostgreSQL's own for", () => {
  test.each<[string, pg.ClientConfig]>([
    ['a wrong password', { password: 'wrong' }],
    ['an unknown user', { user: 'nobody' }],
    ['an unknown database', { database: 'nowhere' }],
    ['a password that the server has changed', { user: 'changed' }],
    ['a wrong setting', { options: '-c work_mem=lots' }],
  ])('%s', async (_, config) => {
    const errorAt = (port: number) =>
      open({ ...config, port }).then(
        () => expect.unreachable(),
        ({ severity, code, message }) => ({ severity, code, message }),
      )
    expect(await errorAt(plain.port)).toEqual(await errorAt(Number(new URL(cluster.url('primary')).port)))
  })

  test('a user of the server who has no password at the proxy', async () => {
    await expect(open({ user: 'unlisted' })).rejects.toMatchObject({ code: '28P01' })
  })
})

test('a start and a reload refuse session options in the URLs, which clients would not get', async () => {
  const nodes = [`${cluster.url('primary')}?options=-c%20search_path%3Dshop&currentSchema=shop`]
  const refusal = "clients would not get these options of the servers' URLs: options, currentSchema."
  await expect(start({ nodes })).rejects.toThrow(refusal)

  const proxy = await another({ nodes: [`${cluster.url('primary')}?schema=public`] })
  await expect(proxy.reload({ nodes })).rejects.toThrow(refusal)
})

test('the error names the cause: sslmode=prefer, or a missing password', async () => {
  await expect(start({ nodes: [`${cluster.url('primary')}?sslmode=prefer`] })).rejects.toThrow('write sslmode=disable')
  const proxy = await another({
    nodes: ['trusted', 'unlisted'].map(user => cluster.url('primary').replace(/\/\/.*@/, `//${user}@`)),
    users: undefined,
  })
  await expect(open({ user: 'unlisted' }, proxy)).rejects.toThrow('.pgpass is not read')
})

test('the log reports a failed login, in one line', async () => {
  const lines: string[] = []
  const proxy = await another({ logger: { warn: line => lines.push(line) } })
  await expect(open({ user: 'jö\nrg' }, proxy)).rejects.toMatchObject({ code: '28P01' })
  expect(lines).toContain('"jö\\nrg" from 127.0.0.1 could not log in: the password is wrong, or --users lacks this user')
})

test('an unknown user gets the same salt each time, as a known one does', async () => {
  const saltOf = async (user: string) => {
    const talk = raw()
    talk.send(
      wire.startupMessage([['user', user]]),
      wire.message(wire.FRONT.password, `${scram.SCRAM}\0`, wire.int32(9), 'n,,n=,r=x'),
    )
    await talk.next()
    return /,s=(.{24}),i=4096$/.exec((await talk.next()).toString())![1]
  }
  expect(await saltOf('nobody')).toBe(await saltOf('nobody'))
  expect(await saltOf('nobody')).not.toBe(await saltOf('ann'))
})

describe('the first messages', () => {
  test('without a certificate, requests for GSS and TLS are declined, and the login goes on', async () => {
    const talk = raw()
    for (const request of [wire.message(0, wire.int32(80877104)).subarray(1), wire.SSL_REQUEST]) {
      talk.send(request)
      expect(String(await talk.some())).toBe('N')
    }
    talk.send(startup())
    expect(await talk.next()).toEqual(wire.authentication(wire.AUTH.sasl, 'SCRAM-SHA-256\0\0'))
  })

  test('Terminate in place of a startup message gets no answer', async () => {
    const talk = raw()
    talk.send(wire.TERMINATE)
    await expect(talk.some()).rejects.toThrow('closed')
  })

  test('a later version and unknown extensions are negotiated', async () => {
    const talk = raw()
    talk.send(startup(0x30009, ['_pq_.fancy', 'on']))
    expect((await talk.next()).toString('latin1')).toBe('v\0\0\0\x17\0\x03\0\x02\0\0\0\x01_pq_.fancy\0')
    expect((await talk.next())[0]).toBe(wire.BACK.authentication)
  })

  test.each([
    ['version 2', [startup(0x20000)], '0A000'],
    ['no user', [wire.startupMessage([])], '28000'],
    ['HTTP', [Buffer.from('GET / HTTP/1.1\r\n\r\n')], '08P01'],
    ['a query in place of a password', [startup(), wire.query('select 1')], '08P01'],
    ['the header of a huge password', [startup(), Buffer.from('p\x10\0\0\0')], '08P01'],
  ])('%s is refused', async (_, messages, code) => {
    expect(await refusalOf(raw(), ...messages)).toMatchObject({ severity: 'FATAL', code })
  })
})

describe('limits', () => {
  test('a login that takes too long is ended', async () => {
    expect(await refusalOf(raw(await another({ loginTimeoutMs: 50 })), startup())).toMatchObject({ code: '57014' })
  })

  test('a message that is too large is refused by its header', async () => {
    const client = await open({}, await another({ maxMessageBytes: 1_000 }))
    await expect(client.query(`select '${'x'.repeat(1_000)}'`)).rejects.toMatchObject({ severity: 'FATAL', code: '08P01' })
  })

  test('a client that reads only when it has sent a message that is too large gets the error, and it is logged', async () => {
    const log: string[] = []
    const proxy = await another({ maxMessageBytes: 1_000, logger: { warn: line => log.push(line) } })
    const client = await RawClient.open(proxy.url)
    // More than the sockets' buffers hold.
    const failure = await new Promise(resolve => client.socket.write(wire.query(' '.repeat(2 ** 25)), resolve))
    expect(failure).toBeFalsy()
    expect(await client.until()).toEqual(['E FATAL 08P01', 'closed'])
    expect(log).toContainEqual(expect.stringMatching(/was closed: .*33554437 bytes.*--max-message-mb/))
  })

  test('a full proxy refuses clients, takes cancel requests by the right key only, and has room again when one leaves', async () => {
    const proxy = await another({ maxClients: 1 })
    const client = await open({}, proxy)
    await expect(open({}, proxy)).rejects.toMatchObject({ code: '53300', message: 'sorry, too many clients already' })
    const sleeping = client.query('select pg_sleep(600)').catch(error => error.code)
    await expect.poll(sleepers).toHaveLength(1)
    await cancel(proxy, client, 1)
    expect(await sleepers()).toHaveLength(1)
    await cancel(proxy, client)
    expect(await sleeping).toBe('57014')
    await client.end()
    await expect.poll(() => proxy.listener.clients).toBe(0)
    expect(await userOf(open({}, proxy))).toBe('ann')
  })

  test('a proxy that stops refuses new clients, and still takes cancel requests', async () => {
    const proxy = await another({})
    const client = await open({}, proxy)
    const sleeping = client.query('select pg_sleep(600)').catch(error => error.code)
    await expect.poll(sleepers).toHaveLength(1)
    const closed = proxy.close({ drainMs: 600_000 })
    await expect(open({}, proxy)).rejects.toMatchObject({ code: '57P03' })
    await cancel(proxy, client)
    expect(await sleeping).toBe('57014')
    await closed
  })

  test('connections that stay silent lock nobody out: the oldest goes', async () => {
    const proxy = await another({ maxClients: 1, loginTimeoutMs: 600_000 })
    const silent: Conversation[] = []
    while (silent.length < 101) {
      silent.push(raw(proxy))
      await silent.at(-1)!.event('connect')
    }
    expect(await userOf(open({}, proxy))).toBe('ann')
    expect(await refusalOf(silent[0]!)).toMatchObject({ code: '53300' })
  })

  test('another address than the own needs TLS, or consent', async () => {
    await expect(start({ host: '0.0.0.0' })).rejects.toThrow('other machines could reach 0.0.0.0')
  })
})

describe.skipIf(tlsMissing)('TLS', () => {
  test
    .skipIf(psqlMissing)
    .each([
      '-newkey rsa:2048 -sha256',
      '-newkey rsa:2048 -sha512',
      '-newkey rsa:2048 -sha384 -sigopt rsa_padding_mode:pss',
      '-newkey ec -pkeyopt ec_paramgen_curve:P-256 -sha384',
    ])('libpq binds its login to a certificate of %s', async kind => {
    const tls = selfSigned(workspace.directory, 'proxy', kind)
    const proxy = await another({ tls })
    const strict = `sslmode=verify-full sslrootcert=${tls.certFile} channel_binding=require`
    expect(await psql(proxy, strict)).toBe('ann')
    expect(await psql(proxy, `${strict} sslnegotiation=direct min_protocol_version=3.2 max_protocol_version=3.2`)).toBe('ann')
  })

  test('another machine needs TLS to log in, or consent, but not to cancel', async () => {
    const tls = selfSigned(workspace.directory, 'proxy')
    const [strict, lenient] = [await another({ tls }), await another({ tls, allowPlaintext: true })]
    expect(await userOf(open({}, strict))).toBe('ann')
    // The connections stay on loopback. Only the address that an accepted socket reports is another.
    const disguise = (event: unknown) =>
      Object.defineProperty((event as { socket: Socket }).socket, 'remoteAddress', { value: '192.0.2.1' })
    subscribe('net.server.socket', disguise)
    cleanups.push(() => unsubscribe('net.server.socket', disguise))

    // The refusal comes before any question for a password.
    const talk = raw(strict)
    talk.send(startup())
    expect(wire.readError(await talk.next())).toMatchObject({ code: '28000', message: expect.stringContaining('only TLS') })
    expect(await userOf(open({}, lenient))).toBe('ann')
    const client = await open({ ssl: { ca: tls.cert } }, strict)
    const sleeping = client.query('select pg_sleep(600)').catch(error => error.code)
    await expect.poll(sleepers).toHaveLength(1)
    await cancel(strict, client)
    expect(await sleeping).toBe('57014')
  })

  test('somebody in between is noticed', async () => {
    const proxy = await another({ tls: selfSigned(workspace.directory, 'proxy') })
    const encrypted = async (ALPNProtocols = ['postgresql']) => {
      const socket = connectTls({ host: proxy.host, port: proxy.port, rejectUnauthorized: false, ALPNProtocols })
      cleanups.push(() => socket.destroy())
      await once(socket, 'secureConnect')
      return new Conversation(socket, NEVER)
    }
    const first = (mechanism: string, text: string) =>
      wire.message(wire.FRONT.password, `${mechanism}\0`, wire.int32(text.length), text)
    expect((await refusalOf(raw(proxy), wire.SSL_REQUEST, startup())).message).toBe('received unencrypted data after SSL request')
    expect((await refusalOf(await encrypted([]), startup())).message).toContain('without ALPN')
    const downgraded = await refusalOf(await encrypted(), startup(), first(scram.SCRAM, 'y,,n=,r=x'))
    expect(downgraded.message).toBe('SCRAM channel binding negotiation error')

    const talk = await encrypted()
    talk.send(startup(), first(scram.SCRAM_PLUS, `${scram.BINDING_HEADER}n=,r=x`))
    await talk.next()
    const [nonce] = (await talk.next()).toString('latin1', 9).split(',')
    const channel = scram.channelAttribute(scram.BINDING_HEADER, Buffer.alloc(48))
    const final = wire.message(wire.FRONT.password, `c=${channel},${nonce},p=${'A'.repeat(43)}=`)
    expect((await refusalOf(talk, final)).message).toBe('SCRAM channel binding check failed')
  })

  test('to the server, sslmode means what it means to libpq', async () => {
    const [own, other] = [selfSigned(workspace.directory, 'proxy'), selfSigned(workspace.directory, 'other')]
    // A proxy with a certificate is the server here: the test cluster may be built without TLS.
    const { url } = await another({ tls: own })
    const credential = { keys: (salt: string, iterations: number) => scram.keysOf('secret', salt, iterations) }
    const login = { user: 'ann', database: 'postgres', parameters: new Map(), credential }
    const isEncrypted = async (options: string, to = url) => {
      const { socket } = await openServer(withLibpqModes(`${to}?${options}`), login, NEVER)
      socket.destroy()
      return 'encrypted' in socket
    }
    expect(await isEncrypted('sslmode=disable')).toBe(false)
    expect(await isEncrypted('sslmode=require&channel_binding=require')).toBe(true)
    expect(await isEncrypted(`sslmode=verify-full&sslrootcert=${own.certFile}&sslnegotiation=direct`)).toBe(true)
    for (const options of ['sslrootcert=system', 'sslrootcert=system&sslmode=require'])
      await expect(isEncrypted(options)).rejects.toThrow(/self.signed/)
    await expect(isEncrypted('sslmode=verify-full')).rejects.toThrow(/self.signed/)
    await expect(isEncrypted(`sslmode=verify-ca&sslrootcert=${other.certFile}`)).rejects.toThrow(/self.signed/)
    await expect(isEncrypted('sslmode=require', plain.url)).rejects.toThrow('the server does not accept TLS')
    await expect(isEncrypted('channel_binding=require')).rejects.toThrow('no channel binding')
  })
})
