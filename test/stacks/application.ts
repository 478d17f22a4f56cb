/** Builds the application in `app`, and runs it as a process of Node, Bun or Deno. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdir, readFile, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { onTestFinished } from 'vitest'
import type { InstalledExample } from '../examples/install-example.ts'

export type Runtime = 'node' | 'bun' | 'deno'

/** Generates the clients of Prisma 6 and 7, and compiles. So each recipe must fit its library's types. */
export async function build({ directory, modules, run }: InstalledExample): Promise<void> {
  // Prisma downloads its engines unless it is given files. `generate` uses neither.
  const engines = { PRISMA_SCHEMA_ENGINE_BINARY: '/usr/bin/true', PRISMA_QUERY_ENGINE_LIBRARY: '/usr/bin/true' }
  const generate = (cli: string, schema: string) =>
    run(process.execPath, [join(modules, cli, 'build/index.js'), 'generate', '--schema', schema], engines)
  const schema = await readFile(join(directory, 'schema.prisma'), 'utf8')
  const older = schema.replace('generated/7', 'generated/6').replace('"postgresql"', '"postgresql"\n  url = env("UNUSED")')
  await writeFile(join(directory, 'schema-6.prisma'), older)
  await Promise.all([generate('prisma', 'schema.prisma'), generate('prisma6', 'schema-6.prisma')])
  // Both clients import `@prisma/client`. The older one must find its own version.
  for (const root of ['src', 'dist']) {
    const scope = join(directory, root, 'generated/6/node_modules/@prisma')
    await mkdir(scope, { recursive: true })
    await symlink(join(modules, 'prisma6-client'), join(scope, 'client'))
  }
  await run('tsc', [])
}

function commandOf(runtime: Runtime, modules: string): [string, ...string[]] {
  const { platform, arch, execPath } = process
  if (runtime === 'node') return [execPath]
  if (runtime === 'bun') return [join(modules, `@oven/bun-${platform}-${arch.replace('arm', 'aarch')}/bin/bun`), '--no-install']
  return [join(modules, `@deno/${platform}-${arch}${platform === 'linux' ? '-glibc' : ''}/deno`), 'run', '--allow-all']
}

/** Resolves to the application's origin. The process ends with the test, and its output is printed if the test fails. */
export function start({ directory, modules, env }: InstalledExample, stack: string, runtime: Runtime): Promise<string> {
  const [program, ...args] = commandOf(runtime, modules)
  const child = spawn(program, [...args, 'dist/server.js', stack], {
    cwd: directory,
    env: { ...env, TZ: 'Europe/Berlin', DENO_NO_UPDATE_CHECK: '1', DENO_DIR: join(directory, 'deno') },
  })
  const closed = once(child, 'close')
  let output = ''
  onTestFinished(async ({ task }) => {
    child.kill('SIGKILL')
    await closed
    if (task.result?.state === 'fail') console.error(output)
  })
  return new Promise((resolve, reject) => {
    const hear = (text: Buffer) => {
      output += text
      const port = /Listening on (\d+)\n/.exec(output)?.[1]
      if (port !== undefined) resolve(`http://127.0.0.1:${port}`)
    }
    child.stdout.on('data', hear)
    child.stderr.on('data', hear)
    closed.then(() => reject(new Error(`the application has ended:\n${output}`)), reject)
  })
}
