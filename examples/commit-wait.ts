// Commit wait needs no session, token or secret. Two instances stand for two processes here: each sees the other's writes.
import { type TidemarkConfig, tidemark } from 'tidemark/postgres'

export async function run(config: TidemarkConfig, photos = 20) {
  const open = () => tidemark({ ...config, guarantee: 'commit-wait' })
  const [writer, reader] = await Promise.all([open(), open()])
  const counts = { found: 0, onReplicas: 0 }
  try {
    for (let i = 0; i < photos; i++) {
      // Returns when the replicas have the photo, or after 100 ms. A replica with more lag serves no read.
      const written = await writer.pool.query("insert into photos (author, caption) values ('ada', 'Gulls') returning id")
      const session = reader.session() // only to learn which server has answered
      const { rows } = await session.query('select caption from photos where id = $1', [written.rows[0].id])
      counts.found += rows.length
      if (session.lastOutcome!.reason === undefined) counts.onReplicas++
    }
    return counts
  } finally {
    await Promise.all([writer.close(), reader.close()])
  }
}

// Try it with `node examples/cluster.mjs 20`, and then with 2000.
if (process.argv[1] === import.meta.filename) {
  console.log(await run({ primary: process.env.PRIMARY_URL!, replicas: process.env.REPLICA_URL }))
}
