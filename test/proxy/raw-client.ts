/** A client that sends the protocol's messages as they are, and shows each answer as one line. */
import { once } from 'node:events'
import type { Socket } from 'node:net'
import { onTestFinished } from 'vitest'
import { destinationOf } from '../../src/proxy/login/destination.ts'
import { openServer, type ServerSocket } from '../../src/proxy/login/open-server.ts'
import { keysOf } from '../../src/proxy/login/scram.ts'
import * as wire from '../../src/proxy/wire/index.ts'
import { BACK, FRONT } from '../../src/proxy/wire/index.ts'

export const describeStatement = (name: string) => wire.message(FRONT.describe, `S${name}\0`)
export const describePortal = (name = '') => wire.message(FRONT.describe, `P${name}\0`)
export const fetchRows = (portal: string, rows: number) => wire.message(FRONT.execute, `${portal}\0`, wire.int32(rows))
export const run = (name: string, ...values: string[]) => [wire.bind('', name, values), wire.execute('')]
export const extended = (text: string, ...values: string[]) => [wire.parse('', text), ...run('', ...values)]

export class RawClient {
  readonly socket: Socket
  readonly server: ServerSocket
  readonly #reader = new wire.MessageReader(2 ** 30)

  constructor(server: ServerSocket) {
    this.server = server
    this.socket = server.socket
  }

  static async open(url: string, parameters: Record<string, string> = {}): Promise<RawClient> {
    const { user, database, password = '' } = destinationOf(url)
    const credential = { keys: (salt: string, iterations: number) => keysOf(password, salt, iterations) }
    const login = { user, database, credential, parameters: new Map(Object.entries(parameters)) }
    const client = new RawClient(await openServer(url, login, new AbortController().signal))
    onTestFinished(() => void client.socket.destroy())
    return client
  }

  send(...messages: readonly Buffer[]): void {
    this.socket.write(Buffer.concat(messages))
  }

  /** The lines up to the `count`th one that begins with one of the `types`, or up to `closed`. Reads nothing beyond. */
  async until(types = 'Z', count = 1): Promise<string[]> {
    const lines: string[] = []
    for (let seen = 0; seen < count;) {
      const message = await this.#next()
      if (message === undefined) return [...lines, 'closed']
      lines.push(lineOf(message))
      seen += Number(types.includes(lines.at(-1)![0]!))
    }
    return lines
  }

  query(text: string): Promise<string[]> {
    this.send(wire.query(wire.wireText(text)))
    return this.until()
  }

  /** The first row. Throws for an error. */
  async value(text: string): Promise<string | undefined> {
    const lines = await this.query(text)
    if (lines.some(line => line[0] === 'E' || line === 'closed')) throw new Error(lines.join('\n'))
    return lines.find(line => line[0] === 'D')?.slice(2)
  }

  /** `primary` or `replica`: who has run the last statement. */
  async last(): Promise<string> {
    return (await this.value('show tidemark.last'))!.split(' ')[0]!
  }

  /** The first row, and who has told it. */
  async read(text: string): Promise<string> {
    return `${await this.value(text)} from the ${await this.last()}`
  }

  async #next(): Promise<Buffer | undefined> {
    for (;;) {
      const message = this.#reader.next()
      if (message !== undefined) return message
      const chunk = this.socket.read()
      if (chunk !== null) this.#reader.push(chunk)
      else if (this.socket.destroyed) return undefined
      else {
        const done = new AbortController()
        await Promise.race(['readable', 'close'].map(event => once(this.socket, event, done).catch(() => {})))
        done.abort()
      }
    }
  }
}

function lineOf(message: Buffer): string {
  const type = String.fromCharCode(message[0]!)
  if (message[0] === BACK.dataRow) return `D ${wire.readDataRow(message).join('|').slice(0, 200)}`
  if (message[0] === BACK.error || message[0] === BACK.notice) {
    const { severity, code } = wire.readError(message)
    return `${type} ${severity} ${code}`
  }
  const body = message.toString('latin1', message[0] === BACK.notification ? 9 : 5)
  return `${type} ${body.replace(/[^ -~]+/g, ' ')}`.trim()
}
