/** Sends the dashboard's data to an open page. */
import type { Live, State } from './live.ts'

/** The server disconnects a slow page when this many bytes wait for it. The browser then connects again. */
const MAX_BUFFERED_BYTES = 1_048_576

/**
 * Answers a page with a stream of server-sent events: first the charts' past points, then the current state once a
 * second. Adds the function that ends the stream to `streams`.
 */
export function eventStream(
  live: Live,
  streams: Set<() => void>,
  headers: Readonly<Record<string, string>>,
  { method, signal }: Pick<Request, 'method' | 'signal'>,
): Response {
  const said = {
    headers: { ...headers, 'content-type': 'text/event-stream', 'cache-control': 'no-store', 'x-accel-buffering': 'no' },
  }

  // A stream would have no reader, and nothing would ever end it.
  if (method === 'HEAD' || signal.aborted) return new Response(null, said)
  const encoder = new TextEncoder()

  let end = (_tooSlow = false) => {}
  const body = new ReadableStream<Uint8Array>(
    {
      start(controller) {
        const send = (event: string, data: unknown) =>
          controller.enqueue(encoder.encode(`event: ${event}\ndata: ${JSON.stringify(data)}\n\n`))

        const unsubscribe = live.subscribe((state: State) => {
          if ((controller.desiredSize ?? 0) <= 0) end(true)
          else send('state', state)
        })

        let ended = false
        const leave = () => end()
        end = (tooSlow = false) => {
          if (ended) return
          ended = true
          unsubscribe()
          streams.delete(leave)
          try {
            // `close()` would keep the waiting data in memory until the slow page has read them.
            if (tooSlow) controller.error(new Error('the page reads its events too slowly'))
            else controller.close()
          } catch {
            // The reader has already cancelled the stream.
          }
        }

        streams.add(leave)
        signal.addEventListener('abort', () => end(), { once: true })
        controller.enqueue(encoder.encode('retry: 1000\n\n'))
        send('history', live.points)
      },
      cancel: () => end(),
    },
    new ByteLengthQueuingStrategy({ highWaterMark: MAX_BUFFERED_BYTES }),
  )

  return new Response(body, said)
}
