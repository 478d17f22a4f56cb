/** The process of `startApplication()`. It starts the tracer, creates one object, and runs the parent's calls on it. */
import { enableCompileCache, flushCompileCache } from 'node:module'
import { inspect } from 'node:util'
import type { Environment } from './environments.ts'
import type { Call, Reply } from './start-application.ts'
import { startTracer } from './start-tracer.ts'

const [module, className, tracer, manifest] = process.argv.slice(2) as [string, string, Environment['tracer'], string]

process.on('disconnect', () => process.exit())

const traced = await startTracer(tracer, manifest)
// The next process need not strip the library's types again. This one is killed, so Node would not write the cache by itself.
enableCompileCache()
const exported = await import(module)
flushCompileCache()
const target = new exported[className]()

process.on('message', async ({ id, method, args }: Call) => {
  const reply: Reply = await traced(async () => target[method](...args)).then(
    value => ({ id, value }),
    error => ({ id, error: inspect(error) }),
  )
  process.send?.(reply)
})
