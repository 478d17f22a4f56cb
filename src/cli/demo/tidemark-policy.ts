/**
 * The demo's policy "Tidemark": the photo application reads and writes through Tidemark. Its preset (a ready-made
 * strategy) can change while requests are running.
 */
import type { RequestListener } from 'node:http'
import type { Dashboard } from '../../dashboard/dashboard.ts'
import type { PresetName } from '../../database/presets.ts'
import { readYourWrites, sessionOf } from '../../http/node.ts'
import type { ToolDatabase, ToolSession } from '../../verify/engines/tool-engine.ts'
import { startDashboard } from './demo-dashboard.ts'
import { isSecondDevice, visitorOf } from './photos/visitor.ts'
import { type Policy, rowsIn, type Store, type StoreHandler } from './policies/policies.ts'
import { tokenPosition } from './policies/replication-log.ts'

export type OpenPreset = (preset: PresetName) => Promise<ToolDatabase>

export class TidemarkPolicy implements Policy {
  readonly name = 'tidemark'
  readonly #open: OpenPreset
  #current: OpenedPreset
  /** Resolves when the last change of the preset has ended. The next one waits, so at most two `Tidemark`s are open. */
  #changing: Promise<unknown> = Promise.resolve()

  static async start(preset: PresetName, open: OpenPreset): Promise<TidemarkPolicy> {
    return new TidemarkPolicy(open, new OpenedPreset(preset, await open(preset)))
  }

  private constructor(open: OpenPreset, current: OpenedPreset) {
    this.#open = open
    this.#current = current
  }

  get preset(): PresetName {
    return this.#current.preset
  }

  get db(): ToolDatabase {
    return this.#current.db
  }

  get dashboard(): Dashboard {
    return this.#current.dashboard
  }

  /**
   * Changes the preset from the next request on. This opens a second `Tidemark`, and closes the first after its
   * last request. If the second cannot be opened, this method rejects, and the old preset stays.
   */
  use(preset: PresetName): Promise<void> {
    const changed = this.#changing.then(async () => {
      if (preset === this.preset) return
      const next = new OpenedPreset(preset, await this.#open(preset))
      const before = this.#current
      this.#current = next
      await before.close()
    })
    this.#changing = changed.catch(() => {})
    return changed
  }

  listener(handler: StoreHandler): RequestListener {
    return (req, res) => this.#current.listener(handler)(req, res)
  }

  async close(): Promise<void> {
    await this.#changing
    await this.#current.close()
  }
}

/**
 * Makes a request handler read and write through Tidemark. An application needs no more than this: the middleware, and a
 * session instead of a connection pool.
 */
export function throughTidemark(db: ToolDatabase, cookieName = 'tidemark'): (handler: StoreHandler) => RequestListener {
  // With `user`, a token and the values in the session cache belong to one author only.
  const withCookie = (name: string) => readYourWrites(db, { user: req => visitorOf(req).author, cookie: { name } })
  // One browser plays both of the author's devices. With cookies of its own, the second never sees the token of the first.
  const [onFirstDevice, onSecondDevice] = [withCookie(cookieName), withCookie(`second-device-${cookieName}`)]

  return handler => {
    const handle: RequestListener = (req, res) => handler(req, res, storeOf(db, sessionOf(db, req)))
    return (req, res) => (isSecondDevice(req) ? onSecondDevice : onFirstDevice)(handle)(req, res)
  }
}

function storeOf(db: ToolDatabase, session: ToolSession): Store {
  return {
    write: async (sql, values) => rowsIn(await session.query(sql, [...values])),
    read: async (sql, values, cache) => {
      const result = await session.query(sql, [...values], cache === undefined ? {} : { cache })
      const outcome = session.lastOutcome!
      const mayLack = outcome.possiblyLost || outcome.fallback === 'other-region'
      return { rows: rowsIn(result), node: outcome.node, mayLack, outcome, token: tokenPosition(db, session) }
    },
    put: (cache, rows) => session.put(cache, rows),
    unmetWritePolicy: () => (session.lastWrite?.acknowledged === false ? session.lastWrite.policy : undefined),
    token: () => session.token(),
  }
}

class OpenedPreset {
  readonly preset: PresetName
  readonly dashboard: Dashboard
  readonly db: ToolDatabase
  readonly #handled: (handler: StoreHandler) => RequestListener
  #requests = 0
  #onIdle: (() => void) | undefined

  constructor(preset: PresetName, db: ToolDatabase) {
    this.preset = preset
    this.dashboard = startDashboard(db)
    this.db = db
    this.#handled = throughTidemark(db)
  }

  listener(handler: StoreHandler): RequestListener {
    const handle = this.#handled(handler)
    return async (req, res) => {
      this.#requests++
      try {
        await handle(req, res)
      } finally {
        this.#requests--
        if (this.#requests === 0) this.#onIdle?.()
      }
    }
  }

  async close(): Promise<void> {
    this.dashboard.close()
    // This wait ends, since each statement has a time-out.
    if (this.#requests > 0) await new Promise<void>(resolve => (this.#onIdle = resolve))
    await this.db.close()
  }
}
