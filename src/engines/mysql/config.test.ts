import { inspect } from 'node:util'
import mysql from 'mysql2'
import { expect, test } from 'vitest'
import { ConfigurationError } from '../../core/support/errors.js'
import { nodeSpecs, type TidemarkConfig } from './config.js'
import { Tidemark } from './database.js'
import { checkedDriver } from './driver/driver.js'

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

test.each([
  [{ primary: 'postgres://app:s3cret@one/shop' }, 'begins with postgres://'],
  [{ primary: 'mysql://app:s3cret/x@one/shop' }, 'cannot be parsed'],
  [{ primary: 'mysql://app:s3cret%@one/shop' }, 'cannot be parsed'],
  [{ primary: 'app:s3cret@one' }, 'cannot be parsed'],
  [{ primary: 'mysql://app:s3cret@one/shop?charset=klingon' }, "Unknown charset 'klingon'"],
  [{ primary: 'mysql://app:s3cret@one/shop?decimalNumbers=true', replicas: 'mysql://two/shop' }, 'pool: { decimalNumbers: … }'],
  [{ host: 'one', password: 's3cret' }, 'primary: { config: { host: … } }'],
  [{ primary: 'mysql://one', connectionLimit: 3 }, 'pool: { connectionLimit: … }'],
  [{ primary: mysql.createPool('mysql://app:s3cret@one/shop') }, 'use db.pool in its place'],
  [{ primary: 'mysql://one', authority: 'http://app:s3cret@one' }, 'authority is no address'],
  [{ primary: 'mysql://one', latestByTable: true }, 'latestByTable'],
])('a mistake is named, and no password: %#', (config, advice) => {
  let error: unknown
  try {
    new Tidemark({ ...config, secret: 'a secret that only the tests know' } as TidemarkConfig, mysql)
  } catch (thrown) {
    error = thrown
  }
  expect(error).toBeInstanceOf(ConfigurationError)
  expect(String(error)).toContain(advice)
  expect(inspect(error)).not.toContain('s3cret')
})

test('a driver without connection.reset() is refused by name', () => {
  expect(checkedDriver(mysql)).toBe(mysql)
  expect(() => checkedDriver({ ...mysql, Connection: class {} as never })).toThrow(/mysql2 is too old.*connection\.reset/)
})
