import { Suspense } from 'react'
import { hasNote } from '../../notes'

export default async function Notes({ searchParams }: { searchParams: Promise<{ text?: string }> }) {
  const { text = '' } = await searchParams
  return (
    <main>
      <Note text={text} />
      {/* This part reads after the response's headers have left. */}
      <Suspense fallback="Loading">
        <Section text={text} />
      </Suspense>
    </main>
  )
}

async function Section({ text }: { text: string }) {
  await new Promise(resolve => setTimeout(resolve))
  return <Note text={text} />
}

async function Note({ text }: { text: string }) {
  return <output>{(await hasNote(text)) ? 'found' : 'missing'}</output>
}
