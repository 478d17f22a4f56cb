/** The entry of a thread. It loads `worker.ts` only after a mutant's sources have taken the place of the files. */
import { enableCompileCache, registerHooks } from 'node:module'
import { workerData } from 'node:worker_threads'
import type { WorkerInput } from './worker-protocol.ts'

const { sources } = workerData as WorkerInput

// Each mutant starts new threads, which would strip the types of all files again. Node checks an entry against the source text.
enableCompileCache()
registerHooks({
  load(url, context, nextLoad) {
    const source = sources?.get(url)
    return source === undefined ? nextLoad(url, context) : { format: 'module-typescript', source, shortCircuit: true }
  },
})

await import('./worker.ts')
