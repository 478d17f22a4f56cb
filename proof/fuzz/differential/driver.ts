/** Turns requests into messages as drivers do, and remembers the statements that one connection has prepared. */
import * as wire from '../../../src/proxy/wire/index.ts'
import { FRONT } from '../../../src/proxy/wire/index.ts'
import type { Form, Request, Trip } from './scenario.ts'
import type { Statement } from './statements.ts'

const TYPE = { int8: 20, int4: 23, float8: 701 }

/** The messages of one request, and the statement that each Parse among them names. */
export interface Encoded {
  readonly messages: readonly Buffer[]
  readonly parses: readonly (string | undefined)[]
}

export const fetchRows = (rows: number) => wire.message(FRONT.execute, '\0', wire.int32(rows))

export const textOf = (form: Form, { text, values }: Statement): string =>
  wire.wireText(form === 'simple' ? text.replace(/\$(\d)/g, (_, number) => `'${values![number - 1]}'`) : text)

export class Driver {
  /** By form and text. */
  readonly #names = new Map<string, string>()
  /** The parameters' types of each prepared statement, if the server has told them. */
  readonly #prepared = new Map<string, readonly number[]>()

  /** The requests that prepare the statements of `request` ahead of it. */
  preparations({ form, statements }: Request): Encoded[] {
    if (form === 'simple' || form === 'unnamed' || form === 'limited') return []
    const missing = new Map(statements.map(each => [this.#nameOf(form, each), textOf(form, each)]))
    return [...missing]
      .filter(([name]) => !this.#prepared.has(name))
      .map(([name, text]) => ({
        messages: [wire.parse(name, text), wire.message(FRONT.describe, `S${name}\0`), wire.SYNC],
        parses: [name],
      }))
  }

  encode({ form, statements }: Request): Encoded {
    if (form === 'simple') return { messages: [wire.query(statements.map(each => textOf(form, each)).join('; '))], parses: [] }
    const messages: Buffer[] = []
    const parses: (string | undefined)[] = []
    for (const statement of statements) {
      const name = form === 'unnamed' || form === 'limited' ? '' : this.#nameOf(form, statement)
      if (name === '' || !(this.#prepared.has(name) || parses.includes(name))) {
        messages.push(wire.parse(name, textOf(form, statement)))
        parses.push(name || undefined)
      }
      messages.push(this.#bind(form, name, statement))
      if (form !== 'described') messages.push(wire.message(FRONT.describe, 'P\0'))
      messages.push(fetchRows(Number(form === 'limited')))
    }
    return { messages: [...messages, wire.SYNC], parses }
  }

  encodeTrip({ does, name, statement }: Trip): Encoded {
    const parse = wire.parse(name, textOf('named', statement))
    const messages = {
      parse: [parse, wire.SYNC],
      describe: [parse, wire.describe('S', name), wire.SYNC],
      bind: [this.#bind('described', name, statement), fetchRows(0), wire.SYNC],
      close: [wire.close('S', name), wire.SYNC],
      deallocate: [wire.query(`DEALLOCATE ${name}`)],
    }[does]
    return { messages, parses: [name] }
  }

  /** Learns from the answers to `requests` which statements exist now. */
  learn(requests: readonly Encoded[], lines: readonly string[]): void {
    let [request, parse] = [0, 0]
    let name: string | undefined
    for (const line of lines) {
      if (line[0] === 'Z') [request, parse] = [request + 1, 0]
      if (line === '1') name = requests[request]?.parses[parse++]
      if (line === '1' && name !== undefined) this.#prepared.set(name, [])
      if (line[0] === 't' && name !== undefined) this.#prepared.set(name, line.slice(2).split(',').map(Number))
      if (line === 'C DISCARD ALL' || line === 'C DEALLOCATE ALL') this.#prepared.clear()
    }
  }

  #nameOf(form: Form, { text }: Statement): string {
    const key = `${form} ${text}`
    if (!this.#names.has(key)) this.#names.set(key, `s${this.#names.size + 1}`)
    return this.#names.get(key)!
  }

  #bind(form: Form, name: string, { values = [] }: Statement): Buffer {
    const typeAt = (at: number) => (form === 'described' ? this.#prepared.get(name)?.[at] : undefined)
    // Prices lie in this range, and ids outside it.
    const guess = (value: number) => (form === 'binary' && value >= 50 && value <= 100 ? TYPE.int8 : undefined)
    const binaries = values.map((value, at) =>
      typeof value === 'number' ? binary(value, typeAt(at) ?? guess(value)) : undefined,
    )
    const formats = binaries.map(each => wire.int16(Number(each !== undefined)))
    const sent = values.map((value, at) => binaries[at] ?? String(value)).map(each => wire.int32(each.length) + each)
    const count = wire.int16(values.length)
    const results = wire.int16(1) + wire.int16(Number(form === 'described'))
    return wire.message(FRONT.bind, `\0${name}\0`, count, ...formats, count, ...sent, results)
  }
}

/** `undefined`: the value goes as text. */
function binary(value: number, type: number | undefined): string | undefined {
  if (type === TYPE.int4) return wire.int32(value)
  if (type === TYPE.int8) return wire.int32(0) + wire.int32(value)
  if (type !== TYPE.float8) return undefined
  const bytes = Buffer.alloc(8)
  bytes.writeDoubleBE(value)
  return bytes.toString('latin1')
}
