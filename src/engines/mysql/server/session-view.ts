/** The user and the settings of a connection, after the application's setup. `core/node/node-view.ts` says why they are compared. */
import type { NodeView } from '../../../core/node/node-view.ts'
import type { Row } from './internal-queries.ts'
import type { LoginSettings } from './session-settings.ts'

export interface SessionFacts {
  readonly database: string
  readonly user: string | undefined
  /** The settings that the connection has. Only those of a connection with a setup are queried. */
  readonly values?: Row | undefined
  /** The names of those that the setup has changed. Tidemark gives replicas the primary's values of all others. */
  readonly changed?: readonly string[] | undefined
}

export class SessionView implements NodeView {
  readonly database: string
  readonly user: string | undefined
  readonly #values: Row | undefined
  readonly #changed: readonly string[]
  readonly #misfit: () => string | undefined

  /** `misfit`: why the server cannot have the primary's settings. */
  constructor({ database, user, values, changed = [] }: SessionFacts, misfit: () => string | undefined) {
    this.database = database
    this.user = user
    this.#values = values
    this.#changed = changed
    this.#misfit = misfit
  }

  differenceFrom(primary: SessionView): string | undefined {
    const name = [...this.#changed, ...primary.#changed].find(each => this.#values?.[each] !== primary.#values?.[each])
    return this.#misfit() ?? (name && `its connection hooks leave another ${name} than the primary's. Give both the same setup`)
  }
}

/** The host part is left out, because each server may see the client under another address. `session`: see `sessionQuery`. */
export function userIn({ account, role }: Row): string | undefined {
  const name = account?.replace(/@[^@]*$/, '')
  return name && role && role !== 'NONE' ? `${name}, with the role ${role}` : name
}

/** The values in a form that is the same on all servers. An isolation level is left out, since replicas may have another. */
export function comparableValues({ values, offsets }: LoginSettings): Row {
  const shaping = Object.entries(values).filter(([name]) => !name.endsWith('_isolation'))
  return { ...Object.fromEntries(shaping), time_zone: offsets }
}
