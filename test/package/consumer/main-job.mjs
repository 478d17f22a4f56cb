// What the package is for, with nothing but `pg` installed. Arguments: the URLs of a primary, and of a replica that has the empty
// table `photos` and replays nothing.

import assert from 'node:assert/strict'
import { ConfigurationError, fastest } from 'tidemark'
import { Session } from 'tidemark/engine'
import { tidemark } from 'tidemark/postgres'

const [primary, ...replicas] = process.argv.slice(2)
// However long this check takes, the replica does not count as stuck.
const ladder = [fastest({ maxLagMs: 3_600_000 })]
const config = { primary, replicas, ladder, guarantee: 'read-your-writes', secret: 'of this check only' }
const [one, other] = await Promise.all([tidemark(config), tidemark(config)])
try {
  const caption = process.cwd()
  const read = async session => (await session.pool.query('select caption from photos where caption = $1', [caption])).rows
  const author = one.session()
  await author.pool.query('insert into photos values ($1)', [caption])
  assert.deepEqual(await read(other.session(author.token())), [{ caption }], 'the token shows the author her write')

  // The primary serves a statement until Tidemark has understood it. That may count as a write, so each try has a new session.
  const deadline = Date.now() + 30_000
  while ((await read(other.session())).length > 0) assert.ok(Date.now() < deadline, 'the replica serves everybody else')
  assert.deepEqual(await read(other.session(author.token())), [{ caption }], 'the author still sees her write')

  // Entry points share their classes.
  assert.ok(author instanceof Session)
  await assert.rejects(tidemark({ ...config, unknown: true }), ConfigurationError)
} finally {
  await Promise.all([one.close(), other.close()])
}
