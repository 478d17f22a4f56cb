import { isUtf8 } from 'node:buffer'
import { ConfigurationError } from '../../core/support/errors.ts'

const FIELD = '"((?:[^"]|"")*)"(?!")'
const ENTRY = new RegExp(`^${FIELD}[^"]*${FIELD}`)
/** A rest that touches the password, or has a further field. Old files end with empty fields, or with a date. */
const MEANT = /^[^\s;#]|^[^;#]*"[^\s\d"][^"]*"/

/**
 * Reads PgBouncer's `auth_file`: on each line a user and a secret, both in double quotes. A quote within a field is written
 * twice. As in PgBouncer, the rest of a line is ignored, a comment begins with `;`, and a user's last line counts.
 * Comments with `#`, and what editors on Windows save, are read too.
 *
 * Throws {@link ConfigurationError} for any other line. It names the line's number, never its text. `warn` hears of
 * a rest that was probably meant to count.
 */
export function parseUsersFile(bytes: Buffer, fileName: string, warn: (message: string) => void = () => {}): Map<string, string> {
  const users = new Map<string, string>()
  for (const [index, line] of linesOf(bytes, fileName).entries()) {
    if (/^([;#]|$)/.test(line)) continue
    const [user, secret] = (ENTRY.exec(line)?.slice(1) ?? []).map(field => field.replaceAll('""', '"'))
    if (!user || secret === undefined) {
      const expected = 'expected "user" "password", each in straight double quotes; a comment begins with ;'
      throw new ConfigurationError(`${fileName}, line ${index + 1}: ${expected}`)
    }
    if (MEANT.test(line.replace(ENTRY, ''))) {
      const advice = 'Put each user on a line of its own, and write a quote within a password twice'
      warn(`${fileName}, line ${index + 1}: the text after the password is ignored. ${advice}`)
    }
    users.set(user, secret)
  }

  return users
}

/** The lines of a text file, trimmed. Throws {@link ConfigurationError} unless it is in UTF-8, or in UTF-16 with a mark. */
export function linesOf(bytes: Buffer, fileName: string): string[] {
  const mark = bytes.toString('hex', 0, 2)
  const encoding = mark === 'fffe' ? 'utf-16le' : mark === 'feff' ? 'utf-16be' : 'utf-8'
  if (encoding === 'utf-8' && (!isUtf8(bytes) || bytes.includes(0))) {
    throw new ConfigurationError(`${fileName} is not UTF-8 text; save it again with that encoding`)
  }
  return new TextDecoder(encoding)
    .decode(bytes)
    .split(/\r\n|\r|\n/)
    .map(line => line.trim())
}
