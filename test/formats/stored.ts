/**
 * The folder `stored` has data of earlier releases. The code of the commit in a file's name or key has written it, so never
 * change or regenerate a file. For a new format, add one.
 *
 * An SQL file is a dump of the resulting objects and rows. The Redis file has the commands themselves, because a stored
 * position names the running server.
 */
import { readFileSync } from 'node:fs'
import { Position } from '../../src/core/position/position.ts'

/** The secret and the time with which the tokens and cookies were issued. */
export const SECRET = 'a secret for tests only'
export const ISSUED_AT = 1_700_000_000_000

export const at = (offset: bigint): Position => Position.at('7000000000000000001/1', offset)

export function stored(name: string): string {
  return readFileSync(new URL(`stored/${name}`, import.meta.url), 'utf8')
}
