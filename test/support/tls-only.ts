/** A PgBouncer with TLS, behind a proxy that refuses connections without TLS, as proxies that route by the server's name do. */
import { execFileSync, spawnSync } from 'node:child_process'
import { chmodSync, readFileSync } from 'node:fs'
import { type AddressInfo, connect, createServer } from 'node:net'
import { join } from 'node:path'
import { pipeline } from 'node:stream'
import { createWorkspace } from '../../src/testing/workspace.ts'
import { portOf, withPort } from './database.ts'
import { startPgBouncer } from './pgbouncer.ts'

export const tlsMissing = spawnSync('openssl', ['version']).status !== 0

const SSL_REQUEST = 80877103
const SELF_SIGNED = 'req -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN=test -addext subjectAltName=IP:127.0.0.1'

export async function tlsOnly(server: string) {
  const workspace = await createWorkspace()
  const [key, certificate] = [join(workspace.directory, 'key.pem'), join(workspace.directory, 'certificate.pem')]
  execFileSync('openssl', [...SELF_SIGNED.split(' '), '-keyout', key, '-out', certificate], { stdio: 'pipe' })
  for (const file of [key, certificate]) chmodSync(file, 0o644)
  const settings = { client_tls_sslmode: 'require', client_tls_key_file: key, client_tls_cert_file: certificate }
  const pooler = await startPgBouncer(server, { settings })
  let refused = 0
  const proxy = createServer(socket => {
    socket.on('error', () => {})
    socket.once('data', (first: Buffer) => {
      if (first.readInt32BE(4) !== SSL_REQUEST) {
        refused++
        socket.destroy()
        return
      }
      const onward = connect(portOf(pooler.url), '127.0.0.1')
      onward.write(first)
      pipeline(socket, onward, socket, () => {})
    })
  })
  await new Promise<void>(resolve => proxy.listen(0, '127.0.0.1', resolve))
  return {
    url: withPort(server, (proxy.address() as AddressInfo).port),
    certificate: readFileSync(certificate, 'utf8'),
    /** How many connections came without TLS. */
    refused: () => refused,
    close: async () => {
      proxy.close()
      await pooler.close()
      await workspace.remove()
    },
  }
}
