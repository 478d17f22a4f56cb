import { expect, test } from 'vitest'
import { parseUsersFile } from './users-file.ts'

const LINES = ['; users', '"ann" "pä ss"', '', '  "b""ob"\t"""x""" "" ; rest', '# gone', '"cy" "old"', '"cy" "new"', '"di" ""']
const USERS = { ann: 'pä ss', 'b"ob': '"x"', cy: 'new', di: '' }

test.each([
  ['line feeds', Buffer.from(`${LINES.join('\n')}\n`)],
  ["Notepad's mark and line ends", Buffer.from(`\ufeff${LINES.slice(1).join('\r\n')}`)],
  ["PowerShell's UTF-16", Buffer.from(`\ufeff${LINES.join('\r\n')}\r\n`, 'utf16le')],
])('a file with %s is read', (_, bytes) => {
  expect(Object.fromEntries(parseUsersFile(bytes, 'users.txt'))).toEqual(USERS)
})

test.each(['ann s3cret', '"ann" s3cret', '"ann" "s3cret', '"ann" "s3cret""', '“ann” “s3cret”', '"" "s3cret"', 'ann:s3cret'])(
  'the line %s is refused by its number, and is not quoted',
  line => {
    expect(() => parseUsersFile(Buffer.from(`"bob" "x"\n${line}\n`), 'users.txt')).toThrow(
      /^users.txt, line 2: expected "user" "password", each in straight double quotes; a comment begins with ;$/,
    )
  },
)

test('another encoding is refused, since its passwords would be wrong', () => {
  expect(() => parseUsersFile(Buffer.from('"ann" "pä"', 'latin1'), 'users.txt')).toThrow('users.txt is not UTF-8 text')
})

test.each([
  ['"ann" "a"\\n"bob" "b"', 1],
  ['"ann" "a" "bob" "b"', 1],
  ['"ann" "a"b"', 1],
  ['"ann" "a" "" ; was "b"', 0],
  ['"ann" "a" "2030-01-01 00:00:00"', 0],
])('the line %s is read as PgBouncer reads it, with %i warning', (line, count) => {
  const warnings: string[] = []
  expect([...parseUsersFile(Buffer.from(line), 'users.txt', text => warnings.push(text))]).toEqual([['ann', 'a']])
  expect(warnings).toEqual(Array(count).fill(expect.stringContaining('users.txt, line 1')))
})
