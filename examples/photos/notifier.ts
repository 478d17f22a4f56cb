// Stands in for another program, such as a mailer. It has no token, and reads directly from a replica.
import pg from 'pg'

export class Notifier {
  /** The newest first. */
  readonly sent: string[] = []
  readonly #announced = new Set<number>()
  readonly #replica: pg.Pool

  constructor(replicaUrl: string) {
    this.#replica = new pg.Pool({ connectionString: replicaUrl }).on('error', error => console.error(error.message))
  }

  /** Announces each photo once, because a form can be sent again, as after the Back button. */
  async announce(id: number): Promise<void> {
    const { rows } = await this.#replica.query('SELECT caption FROM album_photos WHERE id = $1 AND shared', [id])
    if (this.#announced.has(id)) return

    if (rows[0]) this.#announced.add(id)
    this.sent.unshift(rows[0] ? `Shared with you: ${rows[0].caption}` : `The replica has no shared photo ${id}`)
  }

  close(): Promise<void> {
    return this.#replica.end()
  }
}
