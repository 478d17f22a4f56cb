// @ts-check
/**
 * Gets the server's events. A browser opens only six connections to a server over HTTP/1.1, so a stream for each tab would soon
 * block the application that mounts the dashboard. This file therefore also runs as a shared worker, which holds one stream for
 * all tabs of a dashboard, and ends with the last of them.
 *
 * @typedef {{ type: 'history' | 'state' | 'lost', data?: string }} Message
 */

const RETRY_MS = 2_000

/** Returns a function that closes the stream. @param {(message: Message) => void} deliver */
function openStream(deliver) {
  let source
  let retry
  const connect = () => {
    source = new EventSource(new URL('events', import.meta.url))
    for (const type of /** @type {const} */ (['history', 'state']))
      source.addEventListener(type, ({ data }) => deliver({ type, data }))
    source.onerror = () => {
      deliver({ type: 'lost' })
      // The browser reconnects by itself, except after a response with an error status.
      if (source.readyState === EventSource.CLOSED) retry = setTimeout(connect, RETRY_MS)
    }
  }
  connect()

  return () => {
    clearTimeout(retry)
    source.close()
  }
}

/** For a page. Where the worker cannot run, the page opens a stream of its own. @param {(message: Message) => void} deliver */
export function follow(deliver) {
  try {
    const worker = new SharedWorker(import.meta.url, { type: 'module' })
    worker.onerror = () => openStream(deliver)
    new BroadcastChannel(import.meta.url).onmessage = ({ data }) => deliver(data)
  } catch {
    openStream(deliver)
  }
}

if ('onconnect' in globalThis) {
  const tabs = new BroadcastChannel(import.meta.url)
  let close = () => {}
  // A new tab needs the charts' history, which only a new stream begins with.
  addEventListener('connect', () => {
    close()
    close = openStream(message => tabs.postMessage(message))
  })
}
