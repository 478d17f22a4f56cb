/** A client logs in while the primary stalls for longer than the proxy's login timeout. */
import { setTimeout as sleep } from 'node:timers/promises'
import pg from 'pg'
import { expect, onTestFinished, test } from 'vitest'
import { startProxy } from '../../src/proxy/in-process.ts'
import { openProxy, PROXY_DEFAULTS } from '../../src/proxy/open-proxy.ts'
import { startCluster } from '../../src/testing/index.ts'

async function logIn(url: string): Promise<string> {
  const client = new pg.Client(url)
  try {
    await client.connect()
    return 'logged in'
  } catch (error) {
    return (error as Error).message
  } finally {
    await client.end()
  }
}

test('the in-process proxy waits like a direct connection, and the standalone proxy applies its timeout', async () => {
  const cluster = await startCluster({ replicas: 0 })
  onTestFinished(() => cluster.close())

  const primary = cluster.url('primary')
  const logger = { warn() {} }
  const inProcess = await startProxy({ primary, logger })
  onTestFinished(() => inProcess.close())
  const standalone = await openProxy({ nodes: [primary], port: 0, logger })
  onTestFinished(() => standalone.close())

  await cluster.freeze('primary')
  const waiting = [logIn(primary), logIn(inProcess.url)]
  const [refusal] = await Promise.all([logIn(standalone.url), sleep(PROXY_DEFAULTS.loginTimeoutMs + 1_000)])
  await cluster.thaw('primary')

  expect(refusal).toBe('canceling authentication due to timeout')
  expect(await Promise.all(waiting)).toEqual(['logged in', 'logged in'])
})
