import { describe, expect, test } from 'vitest'
import { urlsIn } from '../../cli/proxy/servers-file.js'
import { serverUrlsOf } from '../../proxy/urls.js'
import { authorityUrls } from '../postgres/connections/authority.js'
import { splitUrls } from '../postgres/split-urls.js'
import { splitList } from './split-urls.js'

const REFUSED: readonly (readonly [string, RegExp])[] = [
  ['ONE\n# TWO', /cannot have comments/],
  ['ONE,\n#TWO', /cannot have comments/],
  ['# TWO\nONE', /cannot have comments/],
  ['ONE # was TWO', /cannot have comments/],
  ['ONE# TWO', /cannot have comments/],
  ['ONE # note', /cannot have comments/],
  ['ONE\n; TWO', /cannot have comments/],
  ['ONE\n// TWO', /no URL/],
  ['ONE -- TWO', /no URL/],
  ['ONE\nnote', /no URL/],
  ['ONE,undefined', /"undefined"/],
  ['ONE?ssl=true null TWO', /"undefined"/],
  ['ONE \\\nTWO', /backslash/],
  ['ONE\\', /backslash/],
  ['ONE\\nTWO', /backslash/],
]

describe.each([
  ["PostgreSQL's servers", 'postgres', splitUrls],
  ["Patroni's addresses", 'http', authorityUrls],
  ["the proxy's variable", 'postgres', urlsIn],
  ["the proxy's arguments", 'postgres', (text: string) => serverUrlsOf({ nodes: [text] }).all],
])('%s', (_, scheme, split) => {
  const [one, two] = [`${scheme}://app:secret@one/shop`, `${scheme}://app:secret@two/shop`]

  test.each(REFUSED)('%j is refused', (list, message) => {
    const text = list.replace('ONE', one).replace('TWO', two)
    expect(() => split(text)).toThrow(message)
    expect(() => split(text)).not.toThrow(/secret/)
  })

  test('a clean list is split', () => expect(split(`${one};\r\n  ${two},\n`)).toEqual([one, two]))
})

test.each([
  'postgres://app:a,null b\\@one/my shop?options=-c search_path=a,b --jit=off',
  'postgres://one/shop?password=a,null\\',
  'postgres://one:5432,\n  two:5432/undefined',
  'postgres://one/shop?sslrootcert=C:\\new\\root.crt',
  '/var/run/postgresql shop',
])('%j stays one URL', url => expect(splitList(url)).toEqual([url]))
