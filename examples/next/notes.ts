/** The application's queries. They know nothing of sessions. */
import { db } from './db'

export async function addNote(text: string): Promise<void> {
  await db.pool.query('insert into notes (text) values ($1)', [text])
}

export async function hasNote(text: string): Promise<boolean> {
  const { rowCount } = await db.pool.query('select from notes where text = $1', [text])
  return rowCount === 1
}
