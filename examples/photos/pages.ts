// The app's HTML. Nothing here depends on Tidemark.
import { ALBUMS, type Photo } from './schema.ts'

export function feed(photos: readonly Photo[]): string {
  return page('Public feed', 'The feed never waits for your writes, so a new photo appears a few seconds late.', grid(photos))
}

export function album(name: string, photos: readonly Photo[]): string {
  const form = `
    <form method="post">
      <input name="caption" aria-label="Caption" placeholder="Caption" maxlength="80" required>
      <button>Add photo</button>
    </form>`
  return page(titleOf(name), 'Add a photo, and then open both albums. Only this one has to wait.', form + grid(photos))
}

export function photo({ id, album, caption }: Photo, { isSyncing }: { readonly isSyncing: boolean }): string {
  const mark = '<span id="syncing" role="status">Syncing</span><script type="module" src="/syncing.js"></script>'
  const body = `
    <div class="large">${picture(id)}</div>
    <form method="post" action="/albums/${album}/${id}/share">
      <button>Share</button> ${isSyncing ? mark : ''}
    </form>`
  return page(caption, 'A new photo comes from memory until the replica has it. Sharing waits for the replica.', body)
}

export function notifications(messages: readonly string[]): string {
  const items = messages.map(message => `<li>${escapeHtml(message)}</li>`).join('')
  const list = items === '' ? '<p>Share a photo to send one.</p>' : `<ul>${items}</ul>`
  return page('Notifications', 'The notifier reads from the replica, without a token.', list)
}

export function notReady(): string {
  return page('Almost ready', 'Your changes are saved. This page reloads until the album has them.', '')
}

export function notFound(): string {
  return page('Not found', 'There is no such page. Another visitor’s new photo takes a few seconds to appear.', '')
}

export function badRequest(why: string): string {
  return page('Bad request', why, '')
}

export function failed(): string {
  return page('Something went wrong', 'The app’s terminal has the error.', '')
}

function page(title: string, hint: string, body: string): string {
  const albums = ALBUMS.map(name => `<a href="/albums/${name}">${titleOf(name)}</a>`).join('')
  return `<!doctype html>
    <html lang="en">
    <meta name="viewport" content="width=device-width, initial-scale=1">
    <title>${escapeHtml(title)}</title>
    <link rel="icon" href="data:,">
    <link rel="stylesheet" href="/style.css">
    <script src="/submit-once.js"></script>
    <nav><a href="/">Feed</a>${albums}<a href="/notifications">Notifications</a></nav>
    <main><h1>${escapeHtml(title)}</h1><p>${hint}</p>${body}</main>`
}

function grid(photos: readonly Photo[]): string {
  const card = ({ id, album, caption }: Photo) => `<a href="/albums/${album}/${id}">${picture(id)}${escapeHtml(caption)}</a>`
  return `<div class="grid">${photos.map(card).join('')}</div>`
}

/** Draws a seascape, so that the app needs no uploads. */
function picture(id: number): string {
  return `
    <svg viewBox="0 0 300 200" aria-hidden="true">
      <rect width="300" height="200" fill="hsl(${(id * 97 + 290) % 360} 55% 82%)"/>
      <circle cx="${50 + ((id * 71) % 200)}" cy="85" r="26" fill="#fffbe8"/>
      <path d="M0 125q75-20 150 0t150 0v75H0z" fill="#5b93ad"/>
      <path d="M0 155q75 20 150 0t150 0v45H0z" fill="#2f6484"/>
    </svg>`
}

function titleOf(album: string): string {
  return album.charAt(0).toUpperCase() + album.slice(1)
}

function escapeHtml(text: string): string {
  return text.replaceAll(/[&<>"']/g, character => `&#${character.charCodeAt(0)};`)
}
