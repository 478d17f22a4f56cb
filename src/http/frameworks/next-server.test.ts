import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { workKindDetector } from './next-server.ts'

/** An application with the one module of Next.js that Tidemark loads. The test runner stands for a process manager's wrapper. */
function application(type: string): string {
  const root = mkdtempSync(join(tmpdir(), 'tidemark-next-'))
  onTestFinished(() => rmSync(root, { recursive: true }))

  const folder = join(root, 'node_modules/next/dist/server/app-render')
  mkdirSync(folder, { recursive: true })
  const source = `exports.workUnitAsyncStorage = { getStore: () => ({ type: '${type}' }) }`
  writeFileSync(join(folder, 'work-unit-async-storage.external.js'), source)
  return root
}

function startIn(directory: string): void {
  const cwd = vi.spyOn(process, 'cwd').mockReturnValue(directory)
  onTestFinished(() => cwd.mockRestore())
}

test('under PM2, Next.js is found beside the real program, whatever the directory has', () => {
  startIn(application('cache'))
  vi.stubEnv('pm_exec_path', join(application('request'), 'server.js'))
  onTestFinished(() => void vi.unstubAllEnvs())

  expect(workKindDetector()()).toBe('request')
})

test('under another wrapper, Next.js is found in the working directory', () => {
  startIn(application('request'))

  expect(workKindDetector()()).toBe('request')
})
