import type { OrmSettings } from './orm-engine.ts'

export type ReadSettings = () => Promise<OrmSettings>

/** A reopening whose settings have not been applied yet. */
interface Reopening {
  readonly read: ReadSettings
  readonly isChanged: boolean
  applying?: Promise<void> | undefined
}

/** One instance of the ORM among those that share a database. Only `Lifecycle` changes it. */
export interface Member {
  /** For messages: the writer, or the reader's place in the option `readers`. */
  readonly name: string
  /** The settings that were applied last. */
  settings: OrmSettings
  isOpen: boolean
  /** A later reopening, or a close, replaces it. */
  pending?: Reopening | undefined
}
