import { createRequire } from 'node:module'
import pg from 'pg'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import type { TidemarkConfig } from './config.ts'
import { joiningSpec, nodeSpecs } from './node-specs.ts'

// No test here opens a connection.

const PRIMARY = 'postgres://app:s3cret@db-0/shop'
const [ONE, TWO] = ['postgres://app:s3cret@db-1/shop', 'postgres://app:s3cret@db-2:5433/shop']

const namesOf = (config: TidemarkConfig) => nodeSpecs(config).map(({ id }) => id)

/** What the driver makes of these options. */
function reading(config: pg.ClientConfig | undefined) {
  const { host, port, user, password, database, ssl } = new pg.Client(config)
  return { host, port, user, password, database, ssl }
}

function setVariable(name: string, value: string) {
  vi.stubEnv(name, value)
  onTestFinished(() => void vi.unstubAllEnvs())
}

describe('a connection string means what it means to the driver', () => {
  test.each([
    ['postgres://app:s3cret@/shop?host=/run/a:b', '/run/a:b:5432'],
    ['postgres://app:s3cret@localhost/shop?host=/run/pg', '/run/pg:5432'],
    ['postgres:///shop?host=/run/pg&user=app&password=s3cret,', '/run/pg:5432'],
    ['postgres://app:s3cret@%2Frun%2Fpg/shop', '/run/pg:5432'],
    ['socket://app:s3cret@/run/pg?db=shop', '/run/pg:5432'],
    ['/run/pg shop', '/run/pg:5432'],
    ['postgis://app:s3,c r;e@t@db:6432/shop?sslmode=no-verify', 'db:6432'],
    ['postgres://app:s3cret@[::1]:5433/shop?application_name=me@host:1', '[::1]:5433'],
  ])('%s', (url, name) => {
    const password = async () => 'fresh'
    const [spec] = nodeSpecs({ primary: ` ${url}\r\n`, monitor: { user: 'watcher', password } })
    const expected = reading({ connectionString: url })
    expect(spec!.id).toBe(name)
    expect(reading(spec!.clientConfig)).toEqual(expected)
    expect(reading(spec!.monitorConfig)).toEqual({ ...expected, user: 'watcher', password })
  })

  test('an empty primary is the server of PGHOST, and an error without one', () => {
    setVariable('PGHOST', '')
    expect(() => nodeSpecs({ primary: '' })).toThrow(/primary's URL is empty/)
    setVariable('PGHOST', 'db-9')
    expect(namesOf({ primary: '' })).toEqual(['db-9:5432'])
  })

  test('PGAPPNAME names the connections', () => {
    setVariable('PGAPPNAME', 'shop')
    expect(new pg.Client(nodeSpecs({ primary: PRIMARY })[0]!.clientConfig)).toMatchObject({
      connectionParameters: { application_name: 'shop' },
    })
  })

  test("a pool's hidden password is used, also after it has changed", () => {
    const pool = new pg.Pool({ host: 'db-0', password: 'first' })
    const [own, copied] = nodeSpecs({ primary: pool, replicas: [{ config: pool.options }] })
    expect(reading({ ...copied!.clientConfig }).password).toBe('first')
    pool.options.password = 'second'
    expect(reading({ ...own!.clientConfig }).password).toBe('second')
  })
})

describe('one variable may name several servers, or none', () => {
  test.each<TidemarkConfig['replicas']>([
    `${ONE},${TWO}`,
    `\n${ONE} , ${TWO},\n`,
    `${ONE}\n${TWO}`,
    `${ONE};${TWO}`,
    `${PRIMARY} ${ONE} ${TWO} ${ONE}`,
    'postgres://app:s3cret@db-1,db-2:5433/shop',
    'postgres://app:s3cret@/shop?host=db-1,db-2&port=5432,5433',
  ])('%j', text => {
    for (const replicas of [text, [text as string], [{ config: { connectionString: text as string } }]]) {
      const specs = nodeSpecs({ primary: PRIMARY, replicas }).filter(({ id }) => !id.startsWith('db-0'))
      const readings = specs.map(({ clientConfig }) => reading(clientConfig))
      expect(readings.slice(0, 2)).toEqual([ONE, TWO].map(connectionString => reading({ connectionString })))
    }
    expect(namesOf({ primary: PRIMARY, replicas: text })).toEqual(['db-0:5432', 'db-1:5432', 'db-2:5433'])
  })

  test('none', () => {
    for (const replicas of [undefined, '', ' \n', [''], [undefined], [{ url: undefined, name: 'reader' }], [PRIMARY]]) {
      expect(namesOf({ primary: PRIMARY, replicas })).toEqual(['db-0:5432'])
      expect(namesOf({ guarantee: 'latest', region: 'eu', regions: { eu: { primary: PRIMARY, replicas } } })).toEqual([
        'db-0:5432',
      ])
    }
  })

  test('no host of a list is taken for the primary before it has answered', () => {
    expect(nodeSpecs({ primary: 'postgres://db-1,db-2/shop?target_session_attrs=read-write' })).toMatchObject([
      { id: 'db-1:5432', declaredPrimary: false, definesCluster: true },
      { id: 'db-2:5432', declaredPrimary: false, definesCluster: true },
    ])
  })

  test('each gets a name of its own', () => {
    expect(namesOf({ nodes: [{ url: `${ONE},${TWO}`, name: 'r' }] })).toEqual(['r-1', 'r-2'])
    expect(namesOf({ primary: PRIMARY, replicas: `${PRIMARY}_ro` })).toEqual(['db-0:5432', 'db-0:5432/shop_ro'])
    expect(() => joiningSpec(`${ONE},${TWO}`, {})).toThrow(/one server, not of 2/)
  })
})

test.each<unknown>([
  PRIMARY,
  { primary: PRIMARY, pool: PRIMARY },
  { primary: PRIMARY, store: 'redis://:s3cret@cache' },
  { primary: PRIMARY, scopes: `postgres://app:s3cret${'x'.repeat(200)}@db` },
  { primary: 'host=db password=s3cret' },
  { primary: `"${PRIMARY}"` },
  { primary: '//app:s3cret@db/shop' },
  { primary: 'postgres://app:s3cret/x@db/shop' },
  { primary: 'postgres://app:x@s3cret/x@db/shop' },
  { primary: 'postgres://app:x@s3cret#x@db' },
  { primary: `${PRIMARY},mysql://app:s3cret@db` },
  { primary: 'postgres://app:s3cret@/shop?host=a,b&port=1,2,3' },
])('%j is refused without its password', config => {
  const attempt = () => nodeSpecs(config as never)
  expect(attempt).toThrow(expect.objectContaining({ code: 'TIDEMARK_CONFIGURATION' }))
  expect(attempt).toThrow(expect.objectContaining({ message: expect.not.stringContaining('s3cret') }))
})

describe('a driver that lacks what Tidemark relies on is refused by name', () => {
  class Old extends pg.Client {}
  Object.assign(Old.prototype, { getTransactionStatus: undefined })
  class Renamed extends pg.Client {
    static Query = class extends pg.Query {}
  }
  Object.assign(Renamed.Query.prototype, { handleEmptyQuery: undefined })
  class Sharing extends pg.Client {
    static Query = class extends pg.Query {
      constructor(config: pg.QueryConfig, values: unknown[]) {
        super(Object.assign(config, { values }))
      }
    }
  }
  // The native client cannot be loaded without libpq, but its class for queries can.
  class Native extends pg.Client {
    static Query = createRequire(import.meta.url)('pg/lib/native/query.js')
  }

  test.each([
    [Old, /too old.*lacks Client\.getTransactionStatus, so.*npm install pg@latest/],
    [Renamed, /lacks Query\.handleEmptyQuery, so/],
    [Sharing, /lacks a copy of each query's options.*pg 8\.23\.1.*tidemark\/proxy/],
    [Native, /uses pg-native/],
  ])('%o', (Client, message) => {
    expect(() => nodeSpecs({ primary: new pg.Pool({ Client }) })).toThrow(message)
    expect(() => nodeSpecs({ primary: PRIMARY, pool: { Client } })).toThrow(message)
    expect(() => nodeSpecs({ primary: PRIMARY }, { ...pg, Client })).toThrow(message)
    expect(() => joiningSpec(new pg.Pool({ Client }), {})).toThrow(message)
  })
})

describe('a request for TLS is obeyed, or refused by name', () => {
  test.each([
    ['?sslMode=require', 'sslMode'],
    ['?ssl-mode=REQUIRED', 'ssl-mode'],
    ['?schema=public?sslmode=require', 'sslmode'],
    ['?schema=public&amp;sslmode=require', 'sslmode'],
    ['?schema=public;sslmode=require', 'sslmode'],
    ['?schema=public& sslmode=require', 'sslmode'],
    ['?sslmode%3Drequire', 'sslmode'],
    ['&sslmode=require', 'sslmode'],
    ['#sslmode=require', 'sslmode'],
    ['?ssl', 'ssl'],
    ['?useSSL=true', 'useSSL'],
    ['?tls=true', 'tls'],
    ['?requiressl=1', 'requiressl'],
    ['?channel_binding=require', 'channel_binding'],
    ['?sslmode=no-verify&sslaccept=strict', 'sslaccept'],
    ['?sslmode=require&uselibpqcompat=true&sslRootCert=ca.pem', 'sslRootCert'],
  ])('%s', (options, name) => {
    expect(() => nodeSpecs({ primary: PRIMARY + options })).toThrow(`would ignore the option "${name}"`)
    expect(() => joiningSpec(ONE + options, {})).toThrow(`would ignore the option "${name}"`)
  })

  test('among the options of a pool', () => {
    expect(() => nodeSpecs({ primary: PRIMARY, pool: { sslmode: 'require' } as pg.PoolConfig })).toThrow('"sslmode"')
  })

  test.each([
    ['PGSSLMODE', 'require\r'],
    ['PGSSLMODE', 'Require'],
    ['PGSSLMODE', '"verify-full"'],
    ['PGREQUIRESSL', '1'],
    ['PGSSLROOTCERT', 'system'],
    ['PGCHANNELBINDING', 'require'],
  ])('%s=%j', (name, value) => {
    setVariable(name, value)
    expect(() => nodeSpecs({ primary: PRIMARY })).toThrow(name)
    for (const mode of ['disable', 'verify-full']) expect(namesOf({ primary: `${PRIMARY}?sslmode=${mode}` })).toHaveLength(1)
  })

  test.each([
    `${PRIMARY}?sslmode=disable&sslrootcert=ca.pem`,
    `${PRIMARY}?sslMode=disable`,
    `${PRIMARY}?sslmode=`,
    `${PRIMARY}?ssl=0`,
    `${PRIMARY}?sslmode=verify-full&sslaccept=strict&channel_binding=require`,
    `${PRIMARY}?application_name=ssl&password=;ssl=1`,
    'postgres://ssl:;tls=1@tls/ssl',
  ])('%s requests nothing that it does not get', primary => {
    expect(namesOf({ primary })).toHaveLength(1)
  })
})

describe('directUrl', () => {
  const POOLED = 'postgres://app:s3cret@pooler:6432/shop_1?sslmode=no-verify'
  const directOf = (config: TidemarkConfig) => reading(nodeSpecs(config)[0]?.directConfig?.())
  const inherited = { host: 'db-0', port: 5432, user: 'app', password: 's3cret', ssl: { rejectUnauthorized: false } }

  test.each([
    ['postgres://db-0', { database: 'shop_1' }],
    ['postgres://db-0/shop', { database: 'shop' }],
    ['postgres://ann@db-0:5433/', { user: 'ann', port: 5433, database: 'shop_1' }],
    ['postgres://ann:p%40ss@db-0/shop?sslmode=disable', { user: 'ann', password: 'p@ss', database: 'shop', ssl: false }],
    ['postgres:///shop?host=/run/pg&user=ann&password=x', { host: '/run/pg', user: 'ann', password: 'x', database: 'shop' }],
  ])('%s takes what it leaves out from the server, except for the port', (directUrl, own) => {
    setVariable('PGPASSWORD', 'of another program')
    expect(directOf({ primary: { url: POOLED, directUrl } })).toEqual({ ...inherited, ...own })
  })

  test("it follows a password that changes in the application's pool, and the option monitor overrides the login", () => {
    const pool = new pg.Pool({ host: 'pooler', user: 'app', password: 'old' })
    const primary = { pool, directUrl: 'postgres://db-0' }
    const [spec] = nodeSpecs({ primary })
    pool.options.password = 'new'
    expect(reading(spec?.directConfig?.())).toMatchObject({ host: 'db-0', password: 'new' })

    const monitor = { user: 'tidemark', password: 'own' }
    expect(directOf({ primary, monitor })).toMatchObject({ host: 'db-0', ...monitor })
  })

  test('a list of servers takes a list, and an empty variable means none', () => {
    const specs = nodeSpecs({
      primary: { url: POOLED, directUrl: '' },
      replicas: [{ url: 'postgres://pooler-1,pooler-2/shop', directUrl: `${ONE},${TWO}` }],
    })
    expect(specs.map(({ directConfig }) => directConfig?.().host)).toEqual([undefined, 'db-1', 'db-2'])
  })

  test.each([
    [{ directUrl: `${ONE},${TWO}` }, /directUrl must list as many servers as the address that it belongs to, which has 1, not 2/],
    [{ directUrl: ONE, balanced: true }, /balanced address .* cannot have a directUrl/],
    [{ directUrl: 'mysql://app:s3cret@db-1/shop' }, /^directUrl: .*begins with mysql/],
    [{ directUrl: 'postgres://app:s3cret@db-1:port/shop' }, /^directUrl: .*cannot be parsed/],
    [{ directUrl: `${ONE}?sslMode=require` }, /^directUrl: the driver would ignore the option "sslMode"/],
    [{ directUrl: new URL(ONE) as never }, /directUrl must be the URL of the server without its pooler/],
  ])('%j is refused without quoting the password', (options, message) => {
    const open = () => nodeSpecs({ primary: PRIMARY, replicas: [{ url: 'postgres://pooler/shop', ...options }] })
    expect(open).toThrow(message)
    expect(open).not.toThrow(/s3cret/)
  })
})

describe('the option types', () => {
  function poolOf(connectionString: string, oid?: number) {
    const types = new pg.TypeOverrides()
    if (oid !== undefined) types.setTypeParser(oid, text => Number(text))
    return { pool: new pg.Pool({ connectionString, types }) }
  }

  test.each([
    ['a pool without the parser', poolOf(PRIMARY, 20), poolOf(ONE), 20],
    ['a URL', poolOf(PRIMARY, 20), ONE, 20],
    ['a parser for an enum', PRIMARY, poolOf(ONE, 70_000), 70_000],
    ['a server’s own config', PRIMARY, { config: { host: 'db-1', types: { getTypeParser: () => Number } } }, 0],
  ])('is refused if it differs: %s', (_, primary, replica, oid) => {
    const message = `differ in pg's option "types", for the type with OID ${oid},`
    expect(() => nodeSpecs({ primary, replicas: [replica] })).toThrow(message)
    expect(() => joiningSpec(replica, { primary })).toThrow(message)
  })

  test('may be built anew for each pool, or change nothing', () => {
    expect(namesOf({ primary: poolOf(PRIMARY, 20), replicas: [poolOf(ONE, 20)] })).toHaveLength(2)
    expect(namesOf({ primary: poolOf(PRIMARY), replicas: [ONE] })).toHaveLength(2)
  })
})
