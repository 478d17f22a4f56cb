import { unstable_cache } from 'next/cache'
import { hasNote } from '../../notes'

/** Cached for everybody. So the read has no session, whoever's request fills the cache. */
const hasNoteCached = unstable_cache(hasNote, [], { tags: ['notes'] })

export default async function Cached({ searchParams }: { searchParams: Promise<{ text?: string }> }) {
  const { text = '' } = await searchParams
  return <output>{(await hasNoteCached(text)) ? 'found' : 'missing'}</output>
}
