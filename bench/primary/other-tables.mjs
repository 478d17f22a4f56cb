// The rest of an application's schema. Tidemark checks each table that it has seen for migrations, so their number matters.
const NAMES = Array.from({ length: 100 }, (_, at) => `other_${at}`)
const COLUMNS = Array.from({ length: 10 }, (_, at) => `column_${at} text`).join(', ')

export const OTHER_TABLES = NAMES.map(
  name => `create table ${name} (id serial primary key, parent int references other_0, at timestamptz default now(), ${COLUMNS})`,
).join(';')

/** Reads one half of the tables, and writes to the other half. */
export async function useOtherTables({ db, pool }) {
  const texts = NAMES.map((name, at) => (at % 2 === 0 ? `select * from ${name}` : `delete from ${name}`))
  const runAll = () => Promise.all(texts.map(text => pool.query(text)))
  await (db === undefined ? runAll() : db.session().run(runAll))
}
