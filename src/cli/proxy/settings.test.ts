import { expect, test } from 'vitest'
import { parseServersFile } from './servers-file.ts'
import { settingsOf } from './settings.ts'

const [ONE, TWO, READER] = ['db-1', 'db-2', 'reader'].map(host => `postgres://app:s3cret@${host}/app`) as [string, string, string]
const LINES = ['# servers', ONE, '', `  "${TWO}"  # the standby`, `balanced ${READER}`]
const optionsOf = (env: NodeJS.ProcessEnv, ...args: string[]) => settingsOf(args, env, () => {}).options

test.each([
  ['line feeds', Buffer.from(LINES.join('\n'))],
  ["Notepad's mark and line ends", Buffer.from(`\ufeff${LINES.join('\r\n')}\r\n`)],
  ["PowerShell's UTF-16", Buffer.from(`\ufeff${LINES.join('\r\n')}`, 'utf16le')],
  ['the words of the command line', Buffer.from(`${ONE} ${TWO}\n--balanced=${READER}`)],
])('a list of servers with %s is read', (_, bytes) => {
  expect(parseServersFile(bytes, 'servers')).toEqual({ nodes: [ONE, TWO], balanced: [READER] })
})

test.each([
  [`${TWO} balanced`, 'nothing after it'],
  [`${TWO}\\n`, 'a backslash'],
  [`${TWO}no-replicas`, 'alone on its line'],
  [`${TWO} no-replicas`, 'alone on its line'],
  ['no-replicas=false', 'alone on its line'],
  ['no_replicas', 'alone on its line'],
  ['balanced', 'cannot be parsed'],
  ['host=db-2 password=s3cret', 'keywords such as host='],
  [`${TWO}?sslMode=require`, '"sslMode"'],
])('the line %s is refused by its number, and is not quoted', (line, cause) => {
  const parse = () => parseServersFile(Buffer.from(`${ONE}\n${line}`), 'servers')
  expect(parse).toThrow(new RegExp(`^servers, line 2: (?!.*s3cret).*${cause}`))
})

test.each([`"${ONE} ${TWO}"`, `'${ONE}','${TWO}'\r`])('quotes in a variable are removed: %s', urls => {
  const options = optionsOf({ TIDEMARK_PROXY_URLS: urls, TIDEMARK_PROXY_MAX_CLIENTS: '"7"' })
  expect(options).toMatchObject({ nodes: [ONE, TWO], maxClients: 7 })
})

test.each([
  ['no-replicas', true],
  ['  --No-Replicas  # until Monday', true],
  ['# no-replicas', undefined],
])('the line "%s" switches replicas off: %s', (line, noReplicas) => {
  expect(parseServersFile(Buffer.from(`${line}\r\n${ONE}`), 'servers')).toEqual({ nodes: [ONE], balanced: [], noReplicas })
  expect(() => parseServersFile(Buffer.from(line), 'servers')).toThrow('lists no server')
})

test('several secrets stand between commas, and a short one is refused without being shown', () => {
  const secret = ['a new secret of some length', 'an old secret of some length']
  expect(optionsOf({ TIDEMARK_PROXY_SECRET: secret.join(', ') }, ONE)).toMatchObject({ secret })
  expect(optionsOf({ TIDEMARK_PROXY_SECRET: '' }, ONE).secret).toBeUndefined()
  expect(() => optionsOf({ TIDEMARK_PROXY_SECRET: 's3cret' }, ONE)).toThrow(/^TIDEMARK_PROXY_SECRET (?!.*s3cret)/)
})

test.each([
  [['--guarantee', 'eventual'], 'expected one of latest, commit-wait'],
  [['--commit-wait-ms', '0.1'], '--commit-wait-ms must be a whole number'],
  [['--auth-query', 'select * from secret_of()'], 'use single quotes'],
])('%j is refused', (args, expected) => {
  expect(() => optionsOf({}, ONE, ...args)).toThrow(expected)
})
