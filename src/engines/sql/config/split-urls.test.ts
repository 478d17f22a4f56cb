// biome-ignore-all lint/suspicious/noTemplateCurlyInString: the texts are unexpanded variables
import { expect, test } from 'vitest'
import { splitList } from './split-urls.ts'

test.each(['["postgres://a/x","postgres://b/x"]', "[ 'postgres://a/x' ]", '[postgres://a/x]', '[]'])(
  '%s is refused as an array',
  text => {
    expect(() => splitList(text)).toThrow('cannot be a JSON array')
  },
)

test.each([
  '${REPLICAS}',
  '$REPLICAS',
  '$(REPLICAS)',
  '${{ Postgres.URL }}',
  '{{ url }}',
  '%REPLICAS%',
  'postgres://a/x,${B}',
  '$A postgres://b/x',
])('%s is refused as a variable', text => {
  expect(() => splitList(text)).toThrow('variable that was not expanded')
})

test.each([
  'postgres://app:a,${b}@one/x',
  'postgres://one/x?password=a;$b',
  'postgres://[::1]/x',
  'postgres://one/x?options=-csearch_path=app,$user',
])('%s is a URL', url => {
  expect(splitList(url)).toEqual([url])
})
