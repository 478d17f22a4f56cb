import { once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { type AddressInfo, createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

const HOST = '127.0.0.1'
/** The start of a URL or of a socket's path, at the start of a text or behind a separator. */
const ADDRESS = /:\/|(?:^|[\s,;"'=])\/|(?:socket|postgres(?:ql)?):/i

/** The only place that generated options may lead to, so that no case reaches a server of this machine's owner. */
export interface OwnAddress {
  readonly host: string
  /** Resets every connection at once. */
  readonly port: number
  readonly emptyFile: string
  /** Runs `work` while the driver's default address, which an empty URL stands for, is this one. */
  asDefault<T>(work: () => Promise<T>): Promise<T>
  close(): Promise<void>
}

/** Whether a random text could be taken for the address of a server. */
export const mayBeAddress = (text: string): boolean => ADDRESS.test(text)

export async function openOwnAddress(): Promise<OwnAddress> {
  const server = createServer(socket => socket.resetAndDestroy()).listen(0, HOST)
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo

  const folder = mkdtempSync(join(tmpdir(), 'tidemark-fuzz-'))
  const emptyFile = join(folder, 'empty')
  writeFileSync(emptyFile, '')

  return {
    host: HOST,
    port,
    emptyFile,
    asDefault: work => withVariables({ PGHOST: HOST, PGPORT: String(port) }, work),
    async close() {
      rmSync(folder, { recursive: true })
      await once(server.close(), 'close')
    },
  }
}

async function withVariables<T>(variables: Readonly<Record<string, string>>, work: () => Promise<T>): Promise<T> {
  const earlier = Object.keys(variables).map(name => [name, process.env[name]] as const)
  Object.assign(process.env, variables)
  try {
    return await work()
  } finally {
    for (const [name, value] of earlier) {
      if (value === undefined) delete process.env[name]
      else process.env[name] = value
    }
  }
}
