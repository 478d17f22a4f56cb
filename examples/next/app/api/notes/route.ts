import type { NextRequest } from 'next/server'
import { addNote, hasNote } from '../../../notes'

export async function GET(request: NextRequest) {
  return Response.json(await hasNote(request.nextUrl.searchParams.get('text') ?? ''))
}

export async function POST(request: Request) {
  await addNote(await request.text())
  return Response.json({ saved: true })
}
