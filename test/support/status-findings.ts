import { Observer } from '../../src/cli/status/observer.ts'

/** What `tidemark status` finds while these databases are busy, a line for each finding. */
export async function statusFindings(urls: readonly string[], busy: readonly { wake(): Promise<void> }[]): Promise<string> {
  const observer = new Observer(urls, new AbortController().signal)
  try {
    await Promise.all(busy.map(db => db.wake()))
    return (await observer.report()).findings.map(({ found, advice }) => `${found}: ${advice}`).join('\n')
  } finally {
    await observer.close()
  }
}
