import type { Mode } from '../../core/seam/mode.ts'
import { Session } from './session/session.ts'

/** The session of a `SessionMode`. */
export function sessionOfMode(mode: Mode | undefined): Session | undefined {
  return mode !== undefined && 'session' in mode && mode.session instanceof Session ? mode.session : undefined
}
