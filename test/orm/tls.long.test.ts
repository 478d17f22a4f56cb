/** The servers accept the application's user only over TLS and with a client certificate, which only the ORM is given. */
import { chmodSync, chownSync, statSync, writeFileSync } from 'node:fs'
import knex from 'knex'
import { QueryTypes, Sequelize } from 'sequelize'
import { beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { attach as attachKnex } from '../../src/orm/knex/index.ts'
import { attach as attachSequelize } from '../../src/orm/sequelize/index.ts'
import type { Cluster } from '../../src/testing/index.ts'
import { createWorkspace } from '../../src/testing/workspace.ts'
import { selfSigned } from '../proxy/certificate.ts'
import { tlsMissing } from '../support/tls-only.ts'
import { describeEachEngine, expectOnReplica, inSession, newId, REPLICA, WHERE } from './servers.ts'

type Certificate = ReturnType<typeof selfSigned>

const ON_PRIMARY = [{ node: 'primary' }]
const RULES = `host replication all all scram-sha-256
  host all postgres all scram-sha-256
  hostssl all all all scram-sha-256 clientcert=verify-ca`

async function requireTlsOnPostgres(cluster: Cluster, server: Certificate, client: Certificate): Promise<void> {
  await cluster.query('primary', "CREATE ROLE ann SUPERUSER LOGIN PASSWORD 'secret'")
  const settings = { ssl_cert_file: server.certFile, ssl_key_file: server.keyFile, ssl_ca_file: client.certFile, ssl: 'on' }

  for (const node of cluster.nodes) {
    const rules = String((await cluster.query(node, 'SHOW hba_file'))[0]?.hba_file)
    writeFileSync(rules, RULES)
    // The server may run as another user, and accepts only a key that it owns.
    chownSync(server.keyFile, statSync(rules).uid, -1)
    for (const [name, value] of Object.entries(settings)) await cluster.query(node, `ALTER SYSTEM SET ${name} = '${value}'`)
    await cluster.query(node, 'SELECT pg_reload_conf()')
  }
}

async function requireTlsOnMysql(cluster: Cluster, server: Certificate, client: Certificate): Promise<void> {
  await cluster.query('primary', "CREATE USER ann IDENTIFIED BY 'secret' REQUIRE X509")
  await cluster.query('primary', 'GRANT SELECT, INSERT, TRIGGER, REPLICATION CLIENT ON *.* TO ann')
  chmodSync(server.keyFile, 0o644)
  const settings = { ssl_cert: server.certFile, ssl_key: server.keyFile, ssl_ca: client.certFile }

  for (const node of cluster.nodes) {
    for (const [name, value] of Object.entries(settings)) await cluster.query(node, `SET GLOBAL ${name} = '${value}'`)
    await cluster.query(node, 'ALTER INSTANCE RELOAD TLS')
  }
}

describe.skipIf(tlsMissing)('with client certificates', () => {
  describeEachEngine('attach()', servers => {
    const { engine, sql } = servers
    const isPostgres = engine === 'postgres'
    let server: Certificate
    let client: Certificate

    const ssl = () => ({ ca: server.cert, cert: client.cert, key: client.key })
    const urlOf = (node: string) => servers.cluster.url(node).replace(/\/\/.*@/, '//ann:secret@')
    const options = () => servers.options({ replicas: urlOf(REPLICA) })

    beforeAll(async () => {
      const { cluster } = servers
      const workspace = await createWorkspace()
      server = selfSigned(workspace.directory, 'server')
      client = selfSigned(workspace.directory, 'client')
      await (isPostgres ? requireTlsOnPostgres : requireTlsOnMysql)(cluster, server, client)

      // The paused replica needs the new user.
      await cluster.query('primary', "UPDATE here SET node = 'replica'")
      await cluster.resume(REPLICA)
      await cluster.caughtUp()
      await cluster.pause(REPLICA)
      await cluster.query('primary', "UPDATE here SET node = 'primary'")
      return () => workspace.remove()
    })

    function connectionBy(form: string): object {
      if (form === 'options') return { ...servers.login(), user: 'ann', password: 'secret', ssl: ssl() }
      if (!isPostgres) return { uri: urlOf('primary'), ssl: ssl() }

      const files = `sslrootcert=${server.certFile}&sslcert=${client.certFile}&sslkey=${client.keyFile}`
      return { connectionString: `${urlOf('primary')}?sslmode=verify-full&${files}` }
    }

    test.for(['options', 'a URL'])('Knex, configured by %s, reads, writes and cancels', async form => {
      const orm = knex({ client: isPostgres ? 'pg' : 'mysql2', connection: connectionBy(form) })
      onTestFinished(() => orm.destroy())
      // At its first login, pg hides the private key from ordinary copies.
      await orm('here')

      const db = await attachKnex(orm, options())

      await expectOnReplica(db, () => orm('here'))
      await inSession(db, async () => {
        await orm('notes').insert({ id: newId() })
        expect(await orm('here')).toEqual(ON_PRIMARY)
      })

      const connection = await orm.client.acquireConnection()
      const sleeping = Promise.allSettled([orm.raw(sql.sleep).connection(connection)])
      await expect.poll(() => servers.cluster.query('primary', sql.sleepers)).toHaveLength(1)
      await orm.client.cancelQuery(connection)
      await expect.poll(() => servers.cluster.query('primary', sql.sleepers)).toEqual([])
      await sleeping
      await orm.client.releaseConnection(connection)
    })

    test('Sequelize reads and writes', async () => {
      const orm = new Sequelize(urlOf('primary'), { dialectOptions: { ssl: ssl() }, logging: false })
      onTestFinished(() => orm.close())
      const where = () => orm.query(WHERE, { type: QueryTypes.SELECT })
      await where()

      const db = await attachSequelize(orm, options())

      await expectOnReplica(db, where)
      expect(await inSession(db, () => orm.query(`INSERT INTO notes VALUES (${newId()})`).then(where))).toEqual(ON_PRIMARY)
    })
  })
})
