import { serialize } from 'pg-protocol'
import { describe, expect, test } from 'vitest'
import * as wire from './index.ts'

const { MessageReader, ProtocolError } = wire

function drained(reader: wire.MessageReader): Buffer[] {
  const messages: Buffer[] = []
  for (let message = reader.next(); message !== undefined; message = reader.next()) messages.push(message)
  return messages
}

describe('the reader', () => {
  const messages = [wire.query('select 1'), wire.SYNC, wire.parse('a', 'x'.repeat(300)), wire.FLUSH]
  const stream = Buffer.concat(messages)

  test('gives the same messages for every size of chunks, and changes none that it has given', () => {
    for (let size = 1; size <= stream.length; size++) {
      const reader = new MessageReader(1_000)
      const found: Buffer[] = []
      for (let at = 0; at < stream.length; at += size) {
        reader.push(stream.subarray(at, at + size))
        found.push(...drained(reader))
      }
      expect(Buffer.concat(found).equals(stream)).toBe(true)
      expect([found.map(each => each.length), reader.buffered]).toEqual([messages.map(each => each.length), 0])
    }
  })

  test('copies no message that lies within one chunk', () => {
    const chunk = Buffer.from(new Uint8Array(stream).buffer)
    const reader = new MessageReader(1_000)
    reader.push(chunk)
    expect(drained(reader).map(each => each.buffer === chunk.buffer)).toEqual([true, true, true, true])
  })

  test.each([-1, 0, 3, 1_001, 2 ** 31 - 1])('refuses the length %i from the header alone', length => {
    const reader = new MessageReader(1_000)
    reader.push(Buffer.from(`Q${wire.int32(length)}`, 'latin1'))
    expect(() => reader.next()).toThrow(ProtocolError)
  })
})

test("messages are those of pg's own codec", () => {
  expect(wire.query(wire.wireText('select ü'))).toEqual(serialize.query('select ü'))
  expect(wire.parse('s', 'select $1')).toEqual(serialize.parse({ name: 's', text: 'select $1' }))
  expect(wire.execute('p')).toEqual(serialize.execute({ portal: 'p' }))
  expect(wire.close('S', 's')).toEqual(serialize.close({ type: 'S', name: 's' }))
  expect(wire.readBind(serialize.bind({ portal: 'p', statement: 's', values: ['1'] }))).toEqual({ portal: 'p', statement: 's' })
  expect(wire.readExecute(serialize.execute({ portal: 'p', rows: 7 }))).toEqual({ portal: 'p', maxRows: 7 })
  expect(wire.readTarget(serialize.describe({ type: 'P', name: 'p' }))).toEqual({ kind: 'P', name: 'p' })
})

test('a field that runs beyond its message is a protocol error', () => {
  expect(() => wire.readQuery(wire.message(wire.FRONT.query, 'no zero'))).toThrow(ProtocolError)
  expect(() => wire.readExecute(wire.message(wire.FRONT.execute, '\0\0'))).toThrow(ProtocolError)
  expect(() => wire.readDataRow(wire.message(wire.BACK.dataRow, wire.int16(1), wire.int32(-2)))).toThrow(ProtocolError)
})

test('a zero in the text of an error adds no field', () => {
  const bytes = wire.errorResponse({ severity: 'FATAL', code: '28P01', message: 'a\0C00000' })
  expect(wire.readError(bytes)).toMatchObject({ code: '28P01', message: 'a C00000' })
})
