/**
 * The posts that one policy has acknowledged, as only a demo can know them. They show whether a page lacks an author's earlier
 * photos, and which photos a failover has lost.
 */
import { LRUCache } from 'lru-cache'
import type { PhotoRow } from './pages.ts'

const MAX_AUTHORS = 1_000
const MAX_POSTS_PER_AUTHOR = 500

export interface Post extends PhotoRow {
  /** Whether a new primary was seen to lack it. */
  isLost: boolean
}

/** A row with a photo's id is no proof that the photo is there: after a failover has lost a photo, another may get its id. */
export function isSamePhoto(one: PhotoRow, other: PhotoRow): boolean {
  return one.id === other.id && one.author === other.author && one.caption === other.caption
}

export class AcknowledgedPosts {
  /** Resolves when the last failover's losses are known. Never rejects. */
  audited: Promise<unknown> = Promise.resolve()
  readonly #byAuthor = new LRUCache<string, readonly Post[]>({ max: MAX_AUTHORS })

  /** Notes a new photo, or a new caption for the author's newest one. */
  add(photo: PhotoRow): void {
    const others = (this.#byAuthor.get(photo.author) ?? []).filter(({ id }) => id !== photo.id)
    this.#byAuthor.set(photo.author, [...others, { ...photo, isLost: false }].slice(-MAX_POSTS_PER_AUTHOR))
  }

  /** The author's posts up to `newest`, in their order. A later one may be from a request that her browser is still waiting for. */
  upTo(newest: PhotoRow): readonly Post[] {
    const posts = this.#byAuthor.get(newest.author) ?? []
    const index = posts.findLastIndex(post => isSamePhoto(post, newest))
    return index < 0 ? [{ ...newest, isLost: false }] : posts.slice(0, index + 1)
  }

  /** Marks the posts that the new primary lacks, and returns them. `query` gets that server's photos from an id on. */
  async findLost(query: (fromId: number) => Promise<readonly PhotoRow[]>): Promise<Post[]> {
    // Taken before the query, which may miss a post that is acknowledged meanwhile.
    const posts = [...this.#byAuthor.values()].flat().filter(({ isLost }) => !isLost)
    if (posts.length === 0) return []

    const rows = await query(posts.reduce((least, { id }) => Math.min(least, id), Number.POSITIVE_INFINITY))
    const byId = new Map(rows.map(row => [row.id, row]))
    const lost = posts.filter(post => !byId.has(post.id) || !isSamePhoto(post, byId.get(post.id)!))
    for (const post of lost) post.isLost = true
    return lost
  }
}
