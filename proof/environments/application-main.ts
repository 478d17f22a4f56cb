/** The process of `startApplication()`. It starts the tracer, creates one object, and runs the parent's calls on it. */
import { inspect } from 'node:util'
import type { Environment } from './environments.ts'
import type { Call, Reply } from './start-application.ts'
import { startTracer } from './start-tracer.ts'

const [module, className, tracer, manifest] = process.argv.slice(2) as [string, string, Environment['tracer'], string]

process.on('disconnect', () => process.exit())

const traced = await startTracer(tracer, manifest)
const exported = await import(module)
const target = new exported[className]()

process.on('message', async ({ id, method, args }: Call) => {
  const reply: Reply = await traced(async () => target[method](...args)).then(
    value => ({ id, value }),
    error => ({ id, error: inspect(error) }),
  )
  process.send?.(reply)
})
