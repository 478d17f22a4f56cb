'use server'
import { updateTag } from 'next/cache'
import { redirect } from 'next/navigation'
import { addNote } from '../notes'

export async function save(form: FormData): Promise<void> {
  await addNote(String(form.get('text')))
  updateTag('notes')
}

export async function saveAndShow(form: FormData): Promise<void> {
  await save(form)
  redirect(`/notes?text=${encodeURIComponent(String(form.get('text')))}`)
}
