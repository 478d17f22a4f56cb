/** Finds a parameter such as `'now'`, with which a read uses the clock although its text does not show that. */
import { isTimeValue } from '../../../engines/postgres/statement/text/dependencies.ts'
import type { WireStep } from '../../backend/wire/step.ts'
import { FRONT, ProtocolError, readBindValues } from '../../wire/index.ts'

/** Enough for the longest of these words, and some spaces before it. */
const FIRST_BYTES = 32

export function bindsTimeValue({ type, bytes }: WireStep): boolean {
  if (type !== FRONT.bind) return false

  try {
    return isTimeValue(readBindValues(bytes, FIRST_BYTES))
  } catch (error) {
    // The server refuses such a message, and the client's connection survives that.
    if (error instanceof ProtocolError) return false
    throw error
  }
}
