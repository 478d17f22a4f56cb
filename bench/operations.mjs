// The operations that `overhead` measures, profile.mjs examines and trace.mjs follows. They are the calls of an ORM: on a pool,
// and without names for statements.

export const IN_FLIGHT = 8
/** As in docs/start.md, with a connection for each operation in flight. */
export const POOL = { max: IN_FLIGHT, query_timeout: 10_000 }
const ROWS = 1_000
const READ = 'SELECT id, author, caption FROM photos WHERE id = $1'
const WRITE = "UPDATE photos SET caption = 'new' WHERE id = $1"
const STAMPED = "UPDATE albums SET title = 'new' WHERE id = $1"

export const SCHEMA = `
  CREATE TABLE photos (id int PRIMARY KEY, author text, caption text);
  INSERT INTO photos SELECT i, 'author ' || i, 'caption' FROM generate_series(1, ${ROWS}) i;
  CREATE TABLE albums (id int PRIMARY KEY, title text, updated_at timestamptz);
  INSERT INTO albums SELECT i, 'title' FROM generate_series(1, ${ROWS}) i;
  CREATE FUNCTION stamp() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.updated_at = now(); RETURN NEW; END';
  CREATE TRIGGER stamp BEFORE UPDATE ON albums FOR EACH ROW EXECUTE FUNCTION stamp()`

let turn = 0
const id = () => (turn++ % ROWS) + 1

async function checkedOut(pool, ...texts) {
  const client = await pool.connect()
  try {
    for (const text of texts) await client.query(text, text.includes('$1') ? [id()] : undefined)
  } finally {
    client.release()
  }
}

/** Each with the server that a plain pool would use for it. */
export const OPERATIONS = {
  read: ['replica-1', pool => pool.query(READ, [id()])],
  clientRead: ['replica-1', pool => checkedOut(pool, READ)],
  write: ['primary', pool => pool.query(WRITE, [id()])],
  transaction: ['primary', pool => checkedOut(pool, 'BEGIN', READ, WRITE, 'COMMIT')],
  triggerWrite: ['primary', pool => pool.query(STAMPED, [id()])],
}

const readByKnex = from => from('photos').select('id', 'author', 'caption').where({ id: id() })
const writeByKnex = on => on('photos').update({ caption: 'new' }).where({ id: id() })

/** The same statements from a Knex instance. */
export const KNEX_OPERATIONS = {
  read: ['replica-1', readByKnex],
  write: ['primary', writeByKnex],
  transaction: ['primary', orm => orm.transaction(async tx => [await readByKnex(tx), await writeByKnex(tx)])],
}
