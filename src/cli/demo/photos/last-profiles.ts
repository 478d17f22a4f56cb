import { LRUCache } from 'lru-cache'

const MAX_AUTHORS = 1_000

/**
 * The photos that each author last saw on her profile. After a post, her next profile is the new photo followed by these, so
 * the application can fill the session cache without a query.
 */
export class LastProfiles<Photo> {
  readonly #byAuthor = new LRUCache<string, { readonly photos: readonly Photo[]; readonly primary: string | undefined }>({
    max: MAX_AUTHORS,
  })

  remember(author: string, photos: readonly Photo[], primary: string | undefined): void {
    this.#byAuthor.set(author, { photos, primary })
  }

  /**
   * Returns a profile only once, because each of two concurrent posts would leave out the other's photo. Returns none from
   * before a failover, which may have lost some of its photos.
   */
  take(author: string, primary: string | undefined): readonly Photo[] | undefined {
    const last = this.#byAuthor.get(author)
    this.#byAuthor.delete(author)
    return last?.primary === primary ? last?.photos : undefined
  }
}
