/** Gives a server a clock of its own, with libfaketime. */
import { spawnSync } from 'node:child_process'
import { chmodSync, mkdtempDisposableSync, renameSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { vi } from 'vitest'
import type { Cluster } from '../../src/testing/index.ts'

const library = spawnSync('faketime', ['-m', '-f', '+0', 'printenv', 'LD_PRELOAD'], { encoding: 'utf8' }).stdout?.trim()

export const faketimeMissing = library ? undefined : 'SKIPPED: missing: faketime; run: npm run setup:servers'

export interface FakeClock extends Disposable {
  /** Sets the clock ahead of the real one, or behind it. Each process of the server follows within two seconds. */
  shift(seconds: number): void
}

/** Restarts `node` with a clock that is `seconds` ahead. */
export async function restartWithClock(cluster: Cluster, node: string, seconds = 0): Promise<FakeClock> {
  const folder = mkdtempDisposableSync(join(tmpdir(), 'tidemark-clock-'))
  // Root's servers run as another user.
  chmodSync(folder.path, 0o755)
  const file = join(folder.path, 'offset')

  function shift(by: number): void {
    writeFileSync(`${file}.new`, `${by < 0 ? '' : '+'}${by}\n`, { mode: 0o644 })
    renameSync(`${file}.new`, file)
  }

  shift(seconds)
  await cluster.stop(node)
  try {
    vi.stubEnv('LD_PRELOAD', library)
    vi.stubEnv('FAKETIME_TIMESTAMP_FILE', file)
    vi.stubEnv('FAKETIME_CACHE_DURATION', '1')
    vi.stubEnv('FAKETIME_DONT_FAKE_MONOTONIC', '1')
    await cluster.start(node)
  } finally {
    vi.unstubAllEnvs()
  }
  return { shift, [Symbol.dispose]: folder.remove }
}
