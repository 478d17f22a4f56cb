/** One user of one strategy, who writes through one process and reads through another. */
import { randomUUID } from 'node:crypto'
import { expect } from 'vitest'
import { until } from '../support/until.ts'
import { type AppProcess, Device, type Page } from './site.ts'

export interface Row {
  readonly strategy: string
  readonly writer: AppProcess
  readonly reader: AppProcess
  /** Starts a process with the preset's own timeouts. Absent if the strategy is no preset. */
  startUnchanged?(): Promise<AppProcess>
  /** The table's word for the server that an outcome names. */
  serverOf(node: string): string
}

/** Enough for round robin to reach each replica, and for the cookies of one page to affect the next. */
const PAGES = 3

export class Author {
  readonly row: Row
  readonly laptop = new Device(randomUUID())
  readonly phone = new Device(this.laptop.user)

  constructor(row: Row) {
    this.row = row
  }

  /** Gets the laptop a token while all servers are healthy. With regions, that waits for the other region's position. */
  async signIn(): Promise<void> {
    const hasGuarantee = async () => {
      const { outcome } = await this.laptop.send('GET', this.row.writer)
      return outcome !== undefined && outcome.guarantee !== 'eventual'
    }
    await until(hasGuarantee, `the first page with ${this.row.strategy}`)
  }

  async write(): Promise<void> {
    const { error } = await this.laptop.send('POST', this.row.writer)
    expect(error, `the write with ${this.row.strategy}`).toBeUndefined()
  }

  /** Waits until the reading process knows that a replica has everything in the device's token. */
  async untilReplicated(device: Device): Promise<void> {
    const isOnReplica = async () => this.#describe(await device.send('GET', this.row.reader, '/replicas')) === 'Replica'
    await until(isOnReplica, `a replica can serve with ${this.row.strategy}`)
  }

  /**
   * Every page must show the write, miss it or fail, as the cell says. Only the server may differ at first, since replication and
   * polls take time.
   */
  async expectCell(device: Device, cell: string): Promise<void> {
    const pages: string[] = []
    const hasSettled = async () => {
      const page = await device.send('GET', this.row.reader)
      pages.push(this.#describe(page))
      expect(resultOf(pages.at(-1)!), JSON.stringify(page)).toBe(resultOf(cell))
      return pages.length >= PAGES && pages.slice(-PAGES).every(each => each === cell)
    }

    await until(hasSettled, cell).catch(cause => {
      throw new Error(`the manual says "${cell}", but the last pages were: ${pages.slice(-PAGES).join('; ')}`, { cause })
    })
  }

  #describe({ hasPhoto, outcome, error }: Page): string {
    if (error !== undefined) return error.code === 'TIDEMARK_NOT_SERVED' ? 'Error' : `Error ${error.code}`

    const server = this.row.serverOf(outcome!.node)
    const mark = outcome!.guarantee === 'eventual' ? '†' : ''
    return (hasPhoto ? server : `Stale ${server.toLowerCase()}`) + mark
  }
}

function resultOf(cell: string): string {
  return /^(Stale|Error.*)/.exec(cell)?.[0] ?? 'Fresh'
}
