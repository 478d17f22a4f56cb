// An auction site whose SQL runs on PostgreSQL and MySQL. One request in ten writes: a bid, or a comment on a seller.
const [CATEGORIES, USERS, ITEMS] = [20, 5_000, 10_000]
const ROWS_PER_INSERT = 1_000

const TABLES = {
  categories: ['name varchar(40)', CATEGORIES, n => `'category ${n}'`],
  users: ['name varchar(40), region int', USERS, n => `'user ${n}', ${n % 50}`],
  items: [
    'seller int, category int, title varchar(80), body text',
    ITEMS,
    n => `${1 + (n % USERS)}, ${1 + (n % CATEGORIES)}, 'lot ${(n * 7_919) % ITEMS}', '${'in good condition, '.repeat(10)}'`,
  ],
  prices: ['bid_count int, highest int', ITEMS, () => '4, 100'],
  bids: ['item int, bidder int, amount int', 4 * ITEMS, n => `${1 + (n % ITEMS)}, ${1 + (n % USERS)}, ${n % 100}`],
  comments: ['seller int, rating int, body varchar(80)', 2 * USERS, n => `${1 + (n % USERS)}, ${n % 5}, 'quick delivery'`],
}
const INDEXES = ['items (category, id)', 'items (seller)', 'bids (item, amount)', 'comments (seller)']

/** The statements that create and fill the tables. */
export function* schema() {
  for (const [table, [columns, rows, valuesOf]] of Object.entries(TABLES)) {
    yield `create table ${table} (id serial primary key, ${columns})`
    for (let first = 1; first <= rows; first += ROWS_PER_INSERT) {
      const length = Math.min(ROWS_PER_INSERT, rows - first + 1)
      yield `insert into ${table} values ${Array.from({ length }, (_, n) => `(default, ${valuesOf(first + n)})`)}`
    }
  }
  for (const [number, columns] of INDEXES.entries()) yield `create index index_${number} on ${columns}`
}

export const TABLE_NAMES = Object.keys(TABLES)

/** Half of the traffic goes to an eighth of the rows. */
const popular = rows => 1 + Math.floor(Math.random() ** 3 * rows)

async function browse({ query }) {
  await query('select id, name from categories order by name')
  await query(
    'select i.id, i.title, p.highest from items i join prices p on p.id = i.id where i.category = ? order by i.id desc limit 25',
    [popular(CATEGORIES)],
  )
}

async function search({ query }) {
  await query(
    'select i.id, i.title, c.name from items i join categories c on c.id = i.category where i.title like ? order by i.title limit 25',
    [`%${popular(1_000)}%`],
  )
}

async function viewItem({ query }, item = popular(ITEMS)) {
  await query('select i.*, u.name from items i join users u on u.id = i.seller where i.id = ?', [item])
  await query(
    'select b.amount, u.name from bids b join users u on u.id = b.bidder where b.item = ? order by b.amount desc limit 10',
    [item],
  )
  await query('select bid_count, highest from prices where id = ?', [item])
}

async function viewSeller({ query }, seller = popular(USERS)) {
  await query('select id, title from items where seller = ?', [seller])
  await query('select count(*), avg(rating) from comments where seller = ?', [seller])
}

/** Reads the bid back, as the page after it would. */
async function bid(access, item = popular(ITEMS)) {
  const count = await access.transaction(async query => {
    await query('update prices set bid_count = bid_count + 1, highest = highest + 1 where id = ?', [item])
    const [{ bid_count, highest }] = await query('select bid_count, highest from prices where id = ?', [item])
    await query('insert into bids (item, bidder, amount) values (?, ?, ?)', [item, popular(USERS), highest])
    return bid_count
  })
  const [shown] = await access.query('select bid_count from prices where id = ?', [item])
  return { hasWrite: shown.bid_count >= count }
}

async function comment({ query }) {
  await query("insert into comments (seller, rating, body) values (?, 4, 'as described')", [popular(USERS)])
}

/** Each page, with its share of 100 requests. */
const PAGES = new Map([
  [browse, 25],
  [search, 15],
  [viewItem, 35],
  [viewSeller, 15],
  [bid, 8],
  [comment, 2],
])
const DECK = [...PAGES].flatMap(([page, share]) => Array(share).fill(page))
/** It has no factor in common with the deck's size, so the pages of one kind are spread over the deck. */
const STRIDE = 37

/** Serves the request with this number. Resolves to `{ hasWrite }` if it has read its own write back. */
export async function serve(access, number) {
  await access.query('select id, name, region from users where id = ?', [popular(USERS)])
  return DECK[(number * STRIDE) % DECK.length](access)
}
