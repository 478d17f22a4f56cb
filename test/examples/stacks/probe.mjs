// Loaded before an example (`node --import`), so that the example itself has no code for tests.
import { subscribe } from 'node:diagnostics_channel'
import { Server } from 'node:http'

// Answers each message with the reads since the previous one. In a dry run, `onReplicas` is the prediction.
let reads = { all: 0, onReplicas: 0 }
subscribe('tidemark:read', ({ rung, reason }) => {
  reads.all++
  if (rung === 'replica' || rung === 'wait' || reason === 'replicas-off') reads.onReplicas++
})
process.on('message', () => {
  process.send(reads)
  reads = { all: 0, onReplicas: 0 }
})
process.on('disconnect', () => process.exit())

// Holds requests with the header "x-together: <place>/<count>" until all have come, and lets them go on in one tick. In
// production that happens by chance: whenever requests wait for the same thing, such as a key for their logins.
const held = new Map()
const { emit } = Server.prototype
Server.prototype.emit = function (event, request, ...rest) {
  const together = event === 'request' ? request.headers['x-together'] : undefined
  if (together === undefined) return emit.call(this, event, request, ...rest)
  const [place, count] = together.split('/').map(Number)
  held.set(place, () => emit.call(this, event, request, ...rest))
  if (held.size === count) {
    for (let next = 0; next < count; next++) held.get(next)()
    held.clear()
  }
  return true
}
