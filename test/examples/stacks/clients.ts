/** The real clients of the stacks, each with the cookies of one browser. They come from the example's dependencies. */
import { type EventEmitter, once } from 'node:events'
import { Agent, type ClientRequest, type IncomingMessage } from 'node:http'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { onTestFinished } from 'vitest'
import type { Browser } from '../browser.ts'
import type { InstalledExample } from '../install-example.ts'

/** One browser's way to one process. */
export interface Client {
  /** Returns the new photo's id. */
  add(caption: string): Promise<number>
  has(id: number): Promise<boolean>
}
export type Connect = (example: InstalledExample, browser: Browser, url: string) => Promise<Client>

type FoundRow = { readonly id?: number } | null

export function load(example: InstalledExample, name: string) {
  return createRequire(join(example.directory, 'package.json'))(name)
}

function clientOf(send: (event: 'add' | 'find', data: string | number) => Promise<FoundRow>): Client {
  return {
    add: async caption => (await send('add', caption))!.id!,
    has: async id => (await send('find', id))?.id === id,
  }
}

export async function answerOf(response: Response): Promise<FoundRow> {
  const text = await response.text()
  if (response.status === 404) return null
  if (!response.ok) throw new Error(`${response.url} answered ${response.status}: ${text}`)
  return JSON.parse(text)
}

export const overHttp: Connect = async (_example, browser, url) =>
  clientOf((event, data) =>
    (event === 'add'
      ? browser.fetch(`${url}/photos`, { method: 'POST', body: new URLSearchParams({ caption: String(data) }) })
      : browser.fetch(`${url}/photos/${data}`)
    ).then(answerOf),
  )

export function overTrpc(link: 'httpLink' | 'httpBatchStreamLink'): Connect {
  return async (example, browser, url) => {
    const library = load(example, '@trpc/client')
    const trpc = library.createTRPCClient({ links: [library[link]({ url, fetch: browser.fetch.bind(browser) })] })
    return clientOf((event, data) => (event === 'add' ? trpc.addPhoto.mutate(data) : trpc.photo.query(data)))
  }
}

export const overWs: Connect = async (example, browser, url) => {
  const socket = await openWs(example, browser, url)
  return clientOf(async (event, data) => {
    socket.send(JSON.stringify({ event, data }))
    return JSON.parse(String((await once(socket, 'message'))[0]))
  })
}

/** As Socket.IO does by default: it begins with polling, and changes to a WebSocket. */
export const overSocketIo: Connect = async (example, browser, url) => {
  const socket = await openSocketIo(example, browser, url)
  return clientOf((event, data) => socket.emitWithAck(event, data))
}

export async function openWs(example: InstalledExample, browser: Browser, url: string) {
  const { WebSocket } = load(example, 'ws')
  const socket = new WebSocket(url, { headers: browser.headers, agent: keepingCookies(browser) })
  onTestFinished(() => socket.terminate())
  await once(socket, 'open')
  return socket as EventEmitter & { send(text: string): void }
}

export async function openSocketIo(example: InstalledExample, browser: Browser, url: string, transports?: readonly string[]) {
  const options = { extraHeaders: browser.headers, agent: keepingCookies(browser), forceNew: true, reconnection: false }
  const socket = load(example, 'socket.io-client').io(url, { ...options, ...(transports && { transports }) })
  onTestFinished(() => void socket.close())
  await new Promise((resolve, reject) => socket.once('connect', resolve).once('connect_error', reject))
  return socket as EventEmitter & { emitWithAck<T>(event: string, data?: unknown): Promise<T> }
}

/** Browsers keep the cookies of a handshake. Node's clients do not show them, but take an agent. */
function keepingCookies(browser: Browser): Agent {
  const agent = new Agent() as Agent & { addRequest(request: ClientRequest, options: unknown): void }
  const addRequest = agent.addRequest.bind(agent)
  const keep = ({ headers }: IncomingMessage) => {
    for (const line of headers['set-cookie'] ?? []) browser.keep(line)
  }
  agent.addRequest = (request, options) =>
    addRequest(request.prependListener('response', keep).prependListener('upgrade', keep), options)
  return agent
}
