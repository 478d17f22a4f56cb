// Prints the functions between a warm call on db.pool and the socket, in order: `npm run trace -- read`. Any operation of
// cases.mjs can be traced. The last line counts the files whose code the whole operation runs.
import { Session } from 'node:inspector/promises'
import net from 'node:net'
import { pathToFileURL } from 'node:url'

Error.stackTraceLimit = 100
const [what = 'read'] = process.argv.slice(2)
const dist = pathToFileURL(`${import.meta.dirname}/../dist/`).href

const inspector = new Session()
inspector.connect()
await inspector.post('Profiler.enable')
await inspector.post('Profiler.startPreciseCoverage', { callCount: true })
const { withPaths } = await import('./cases.mjs')

/** Our own functions in a stack, each as `[name, place]`, the outermost first. */
function framesOf(stack) {
  const lines = stack.split('\n').filter(line => line.includes(dist))
  return lines.reverse().map(line => {
    const [, name = '(callback)', place] = /^\s*at (?:(.+) \()?(\S+):\d+\)?$/.exec(line.replace(dist, ''))
    return [name, place]
  })
}

/** Runs the operation once. Returns the stack of its last statement with values, and the files that have run. */
async function observe(run) {
  let frames
  const { write } = net.Socket.prototype
  net.Socket.prototype.write = function (bytes, ...rest) {
    if (bytes.includes('WHERE id = $1')) frames = framesOf(new Error().stack)
    return write.call(this, bytes, ...rest)
  }
  await inspector.post('Profiler.takePreciseCoverage')
  await run()
  const { result } = await inspector.post('Profiler.takePreciseCoverage')
  net.Socket.prototype.write = write
  return { frames, files: result.map(({ url }) => url).filter(url => url.startsWith(dist)) }
}

await withPaths(async paths => {
  if (paths[what] === undefined) throw new Error(`"${what}" cannot be traced; choose one of ${Object.keys(paths).join(', ')}`)
  const runs = []
  for (let i = 0; i < 200; i++) runs.push(await observe(paths[what][1]))
  // In other runs the monitor has worked meanwhile, or a connection was opened.
  const { frames, files } = runs.reduce((least, run) => (run.files.length < least.files.length ? run : least))
  for (const [i, [name, place]] of frames.entries()) console.log(`${String(i + 1).padStart(2)}  ${name.padEnd(32)} ${place}`)
  console.log(`${frames.length} calls deep, ${files.length} files`)
})
