/** The copies of a tagged template that the drivers get, read by the drivers' own code. */
import mysql from 'mysql2'
import pg from 'pg'
import { expect, test } from 'vitest'
import { withSettings } from '../../src/engines/postgres/driver/with-settings.ts'
import { hintPrimary } from '../../src/orm/attach/hint-primary.ts'
import { sql } from '../support/sql-template.ts'

function hinted(input: object): never {
  const connection = { query: (sent: unknown) => sent }
  hintPrimary(connection as never)
  return connection.query(input) as never
}

test('pg gets the hint, the text and the values of a template', () => {
  expect(new pg.Query(hinted(sql`SELECT ${7}`))).toMatchObject({ text: '/* tidemark: primary */ SELECT $1', values: [7] })
})

test('mysql2 gets the hint, the text and the values of a template', () => {
  const query = Reflect.get(mysql, 'createQuery')(hinted(sql`SELECT ${7}`))
  expect(query).toMatchObject({ sql: '/* tidemark: primary */ SELECT ?', values: [7] })
})

test('a template with private fields survives a change of its settings', () => {
  const copy = withSettings(sql`SELECT ${7}`, { name: 'seven' })
  expect(new pg.Query(copy)).toMatchObject({ text: 'SELECT $1', values: [7], name: 'seven' })
})
