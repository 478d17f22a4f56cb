// A page through Kysely, which checks out a client for each statement. It reads its user, inserts a post, and reads that post.
import { Kysely, PostgresDialect, sql } from 'kysely'

export const PAGES_PER_SECOND = 150
const USERS = 2_000

/** The size of a visitor's first answer. On a slow link it takes long, while polls stay quick. */
export const ANSWER_BYTES = 8_000

export const SCHEMA = `
  create table users (id int primary key, name text);
  create table posts (id serial primary key, user_id int, body text);
  insert into users select i, 'user ' || i from generate_series(1, ${USERS}) i;
  analyze users`

const ormOn = pool => new Kysely({ dialect: new PostgresDialect({ pool }) })

/**
 * Returns a function that serves the next page, and never rejects. A page that fails counts the time until its error. With
 * `forVisitors`, no page brings a token, and its first answer is large.
 */
export function pagesOf(way, forVisitors = false) {
  const writer = ormOn(way.pool)
  const readers = way.replicaPools?.map(ormOn) ?? [writer]
  const tokens = new Map()
  let count = 0

  /** Resolves with the port of the server that has found the row. Separate pools for replicas stand in for each other. */
  function find(table, id) {
    const [first, second] = id % 2 === 0 ? readers : readers.toReversed()
    const columns = [sql`inet_server_port()`.as('port')]
    if (forVisitors && table === 'users') columns.push(sql`repeat('x', ${sql.lit(ANSWER_BYTES)})`.as('body'))
    const on = orm => orm.selectFrom(table).select(columns).where('id', '=', id).executeTakeFirst()
    return (second === undefined ? on(first) : on(first).catch(() => on(second))).then(row => row?.port)
  }

  async function render(user) {
    let port
    const startedAt = performance.now()
    try {
      port = await find('users', user)
      const sentAt = performance.now()
      const { id } = await writer.insertInto('posts').values({ user_id: user, body: 'new' }).returning('id').executeTakeFirst()
      const writeMs = performance.now() - sentAt
      return { port, writeMs, missed: (await find('posts', id)) === undefined }
    } catch (error) {
      return { port, writeMs: performance.now() - startedAt, error: error.message }
    }
  }

  async function inSession(user) {
    const session = way.db.session(tokens.get(user))
    const page = await session.run(() => render(user))
    if (session.changed && !forVisitors) tokens.set(user, session.token())
    return page
  }

  return async () => {
    const user = 1 + (count++ % USERS)
    const startedAt = performance.now()
    const page = await (way.middleware === undefined ? render(user) : inSession(user))
    return { ...page, pageMs: performance.now() - startedAt }
  }
}
