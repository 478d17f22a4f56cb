// An ordinary page: the login by key, its user by key, a list of 20 with a join, and a count. One page in ten also writes.
import { startSite } from './site.mjs'

export const PAGES_PER_SECOND = 200
const USERS = 2_000
const WRITES_EVERY = 10
const WARM_UP_CLIENTS = 8

export const SCHEMA = `
  create table users (id int primary key, name text);
  create table logins (id int primary key, user_id int);
  create table posts (id serial primary key, user_id int, body text);
  create index on posts (user_id, id);
  insert into users select i, 'user ' || i from generate_series(1, ${USERS}) i;
  insert into logins select i, i from generate_series(1, ${USERS}) i;
  insert into posts (user_id, body) select i % ${USERS} + 1, repeat('x', 100) from generate_series(1, ${30 * USERS}) i`

/** Each read tells which server has answered. */
const SELECT = 'select inet_server_port() as port,'
const LOGIN = `${SELECT} user_id from logins where id = $1`
const USER = `${SELECT} name from users where id = $1`
const LIST = `${SELECT} p.id, p.body, u.name from posts p join users u on u.id = p.user_id where p.user_id = $1 order by p.id desc limit 20`
const COUNT = `${SELECT} count(*) from posts where user_id = $1`

/** The pages of one way. */
export class Pages {
  #site
  #count = 0
  /** Each user's last acknowledged post. */
  #lastPost = new Map()
  /** Users with a page in flight. A second page would be concurrent with the first one's write, and need not see it. */
  #busy = new Set()

  static async of(way) {
    const pages = new Pages()
    pages.#site = await startSite(way, (user, writes, access) => pages.#render(user, writes, access))
    return pages
  }

  /**
   * Each user makes two GETs. Then the store knows all users, tokens have positions and are confirmed, and V8 has compiled the code.
   * After a POST alone, the user's first GET would still need the primary's position.
   */
  async warmUp(quick) {
    let user = 0
    const client = async () => {
      while (user < (quick ? USERS / 10 : USERS)) {
        const own = ++user
        let getsInARow = 0
        while (getsInARow < 2) {
          const page = await this.next(own)
          getsInARow = page.writeMs === undefined ? getsInARow + 1 : 0
        }
      }
    }
    await Promise.all(Array.from({ length: WARM_UP_CLIENTS }, client))
  }

  close() {
    this.#site.close()
  }

  /** Fetches the page of a user, by default a random one. `missed`: the page lacks that user's last post. */
  async next(user = this.#idleUser()) {
    const writes = this.#count++ % WRITES_EVERY === 0
    const startedAt = performance.now()
    this.#busy.add(user)
    const page = await this.#site.visit(user, writes)
    this.#busy.delete(user)
    return { ...page, startedAt, ms: performance.now() - startedAt }
  }

  #idleUser() {
    if (this.#busy.size === USERS) throw new Error('this machine cannot serve so many pages a second: lower --rate')
    for (;;) {
      const user = 1 + Math.floor(Math.random() * USERS)
      if (!this.#busy.has(user)) return user
    }
  }

  async #render(user, writes, { read, write }) {
    const ports = []
    const rowsOf = async text => {
      const { rows } = await read(text, [user])
      ports.push(rows[0].port)
      return rows
    }
    await rowsOf(LOGIN)
    await rowsOf(USER)
    const writeMs = writes ? await this.#post(user, write) : undefined
    const last = this.#lastPost.get(user)
    const list = await rowsOf(LIST)
    await rowsOf(COUNT)
    return { ports, writeMs, missed: last !== undefined && !list.some(({ id }) => id === last) }
  }

  async #post(user, write) {
    const startedAt = performance.now()
    const id = await write(async client => {
      await client.query('begin')
      const { rows } = await client.query("insert into posts (user_id, body) values ($1, 'new') returning id", [user])
      await client.query('commit')
      return rows[0].id
    })
    this.#lastPost.set(user, id)
    return performance.now() - startedAt
  }
}
