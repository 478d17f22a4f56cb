/** Serves the files of the dashboard's page. The page loads nothing from other servers, so it works without internet access. */
import { pageFile } from './page-file.ts'

const TYPES: Readonly<Record<string, string>> = Object.freeze({
  'index.html': 'text/html; charset=utf-8',
  'app.js': 'text/javascript; charset=utf-8',
  'stream.js': 'text/javascript; charset=utf-8',
  'style.css': 'text/css; charset=utf-8',
  'icon.svg': 'image/svg+xml',
  'uplot.js': 'text/javascript; charset=utf-8',
  'uplot.css': 'text/css; charset=utf-8',
})

export interface Asset {
  readonly body: Uint8Array<ArrayBuffer>
  readonly type: string
}

const loaded = new Map<string, Promise<Asset>>()

/** Returns a file of the dashboard's page, or `undefined` if the page has no file with this name. Reads each file only once. */
export function asset(name: string): Promise<Asset> | undefined {
  if (!Object.hasOwn(TYPES, name)) return undefined
  const known = loaded.get(name)
  if (known !== undefined) return known
  const loading = pageFile(name).then(bytes => ({
    body: Uint8Array.from(bytes),
    type: TYPES[name]!,
  }))
  loaded.set(name, loading)
  // After an error, the next request tries to read the file again.
  loading.catch(() => loaded.delete(name))
  return loading
}
