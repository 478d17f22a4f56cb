import { inspect } from 'node:util'
import mysql from 'mysql2'
import { expect, test } from 'vitest'
import { ConfigurationError } from '../../core/support/errors.ts'
import { nodeSpecs, type TidemarkConfig } from './config.ts'
import { TidemarkImpl } from './database.ts'
import { checkedDriver } from './driver/driver.ts'
import { asDriver } from './pool/as-driver.ts'

const specsOf = (config: TidemarkConfig) => nodeSpecs(config, mysql)

test('URLs are taken as people write them', () => {
  const specs = specsOf({
    primary: ' mysql://app:p%2Fw@one/shop\n',
    replicas: 'mariadb://app@two:3307/shop, mysql://app@three,four:1/shop mysql://app:p%2Fw@one/shop',
  })
  expect(specs.map(({ id }) => id)).toEqual(['one:3306', 'two:3307', 'three:3306', 'four:1'])
  expect(specs[0]).toMatchObject({ declaredPrimary: true, options: { user: 'app', password: 'p/w', database: 'shop' } })
  expect(specsOf({ primary: 'mysql://one', replicas: '' })).toHaveLength(1)
})

test('a node’s own options count most, then its URL, then the option pool', () => {
  const [spec] = specsOf({
    primary: { config: { uri: 'mysql://app@one/shop?connectionLimit=3&allowPublicKeyRetrieval=true', user: 'own' } },
    pool: { connectionLimit: 20, password: 'common', ssl: { rejectUnauthorized: false } },
  })
  expect(spec!.options).toEqual({
    ...{ host: 'one', database: 'shop', user: 'own', password: 'common' },
    ...{ connectionLimit: 3, allowPublicKeyRetrieval: true, ssl: { rejectUnauthorized: false } },
  })
  expect(specsOf({ primary: { config: { socketPath: '/run/my.sock' } } })[0]!.id).toBe('/run/my.sock')
})

test('waitForCatalog is accepted, as on PostgreSQL', () => {
  expect(specsOf({ primary: 'mysql://one/shop', waitForCatalog: true })).toHaveLength(1)
})

test.each([
  [{ primary: 'postgres://app:s3cret@one/shop' }, 'begins with postgres://'],
  [{ primary: 'mysql://app:s3cret/x@one/shop' }, 'cannot be parsed'],
  [{ primary: 'mysql://app:s3cret%@one/shop' }, 'cannot be parsed'],
  [{ primary: 'mysql://one/shop', replicas: 'mysql://two/shop\n# mysql://app:s3cret@three/shop' }, 'cannot have comments'],
  [{ primary: 'mysql://app:s3cret@one/shop,undefined' }, 'is followed by "undefined"'],
  [{ primary: 'mysql://app:s3cret@one/shop\\' }, 'is followed by a backslash'],
  [{ primary: 'mysql://one/shop', replicas: '["mysql://app:s3cret@two/shop", "mysql://three/shop"]' }, 'cannot be a JSON array'],
  [{ primary: 'mysql://one/shop', replicas: '$REPLICA_URLS' }, 'variable that was not expanded'],
  [{ primary: 'app:s3cret@one' }, 'cannot be parsed'],
  [{ primary: 'mysql://app:s3cret@one/shop?charset=klingon' }, "Unknown charset 'klingon'"],
  [{ primary: 'mysql://app:s3cret@one/shop?decimalNumbers=true', replicas: 'mysql://two/shop' }, 'pool: { decimalNumbers: … }'],
  [{ host: 'one', password: 's3cret' }, 'primary: { config: { host: … } }'],
  [{ primary: 'mysql://one', connectionLimit: 3 }, 'pool: { connectionLimit: … }'],
  [{ primary: mysql.createPool('mysql://app:s3cret@one/shop') }, 'use db.pool in its place'],
  [{ primary: 'mysql://one', authority: 'http://app:s3cret@one' }, 'authority is not an address'],
  [{ primary: 'mysql://one', latestByTable: true }, 'latestByTable'],
])('a mistake is named, and no password: %#', (config, advice) => {
  let error: unknown
  try {
    new TidemarkImpl({ ...config, secret: 'a secret that only the tests know' } as TidemarkConfig, mysql)
  } catch (thrown) {
    error = thrown
  }
  expect(error).toBeInstanceOf(ConfigurationError)
  expect(String(error)).toContain(advice)
  expect(inspect(error)).not.toContain('s3cret')
})

const ENCRYPTED = { rejectUnauthorized: false }
const VERIFIED = { rejectUnauthorized: true, verifyIdentity: true }

test.each([
  ['?ssl-mode=REQUIRED', undefined, ENCRYPTED],
  ['?sslMode=Required%0D', undefined, ENCRYPTED],
  ['?sslmode=require', { ca: 'mine' }, { ca: 'mine', rejectUnauthorized: true }],
  ['?SSL_MODE=verify_ca', ENCRYPTED, { rejectUnauthorized: true }],
  ['?sslmode=verify-full', { ca: 'mine' }, { ca: 'mine', ...VERIFIED }],
  ['?ssl=true', undefined, VERIFIED],
  ['?ssl=true', { ca: 'mine' }, { ca: 'mine', ...VERIFIED }],
  ['?ssl=false&ssl-mode=REQUIRED', undefined, ENCRYPTED],
  ['?sslcert=ca.pem', { ca: 'mine' }, { ca: 'mine', rejectUnauthorized: true }],
  ['?ssl-mode=DISABLED&useSSL=false', undefined, undefined],
  ['_tls?ssl-mode=PREFERRED&insecureAuth=true&socketPath=/run/tls/my.sock', undefined, undefined],
])('a request for TLS is obeyed: %s', (rest, ssl, expected) => {
  const [spec] = specsOf({ primary: `mysql://app:a;ssl@one/shop${rest}`, pool: ssl ? { ssl: { ...ssl } } : {} })
  expect(spec!.options.ssl).toEqual(expected)
})

test.each([
  [{ primary: 'mysql://one/shop?sslaccept=strict' }, 'sslaccept'],
  [{ primary: 'mysql://one/shop?useSSL=true' }, 'useSSL'],
  [{ primary: 'mysql://one/shop?tls=skip-verify' }, 'tls'],
  [{ primary: 'mysql://one/shop?ssl' }, 'ssl'],
  [{ primary: 'mysql://one/shop?ssl-mode=requird' }, 'ssl-mode'],
  [{ primary: 'mysql://one/shop?timezone=Z?ssl={}' }, 'ssl'],
  [{ primary: 'mysql://one/shop?timezone=Z&amp;ssl={}' }, 'ssl'],
  [{ primary: 'mysql://one/shop&ssl={}' }, 'ssl'],
  [{ primary: 'mysql://one/shop#sslmode=require' }, 'sslmode'],
  [{ primary: 'mysqls://one/shop' }, 'mysqls://'],
  [{ primary: 'mysql://one/shop', replicas: 'mysql://two/shop?ssl_ca=/ca.pem' }, 'ssl_ca'],
  [{ primary: 'mysql://one/shop', pool: { SSL: {} } }, 'SSL'],
  [{ primary: { config: { host: 'one', rejectUnauthorized: true } } }, 'rejectUnauthorized'],
  [{ primary: { config: { host: 'one', dialectOptions: { ssl: {} } } } }, 'dialectOptions'],
])('a request for TLS that mysql2 would ignore is refused by name: %j', (config, name) => {
  expect(() => specsOf(config as TidemarkConfig)).toThrow(`requests TLS with "${name}"`)
})

test('a library’s request for TLS is refused unless the pool has it', async () => {
  const config = { primary: 'mysql://one/shop', secret: 'a secret that only the tests know' }
  await using plain = new TidemarkImpl(config, mysql)
  await using encrypted = new TidemarkImpl({ ...config, pool: { ssl: {} } }, mysql)
  expect(() => asDriver(plain.pool).createPool({ ssl: {} })).toThrow('pool: { ssl: { … } }')
  expect(asDriver(encrypted.pool).createPool({ ssl: {} }).config).toBeDefined()
})

test('an old driver is refused, with the version that is needed', () => {
  expect(checkedDriver(mysql)).toBe(mysql)
  expect(() => checkedDriver({ ...mysql, Connection: class {} as never })).toThrow(/mysql2 is too old.*3\.27/)
  const ofVersion = (version: string) => ({
    ...mysql,
    ConnectionConfig: class {
      connectAttributes = { _client_version: version }
    },
  })
  for (const old of ['3.9.0', '3.26.6']) expect(() => checkedDriver(ofVersion(old))).toThrow('npm install mysql2@latest')
  for (const good of ['3.27.0', '3.100.0', '4.0.0']) expect(() => checkedDriver(ofVersion(good))).not.toThrow()
})

test('servers must convert values by the same code', () => {
  const casting = (host: string) => ({ config: { host, typeCast: (field: { string(): unknown }) => field.string() } })
  expect(() => specsOf({ primary: casting('one'), replicas: 'mysql://two' })).toThrow(`differ in mysql2's option "typeCast"`)
  expect(specsOf({ primary: casting('one'), replicas: [casting('two')] })).toHaveLength(2)
})
