import { raw } from 'mysql2'
import { expect, test } from 'vitest'
import { Classifier } from './classifier.ts'
import { withRawValues } from './raw-values.ts'

const mayRead = (sql: string, values?: unknown) =>
  new Classifier().classify(withRawValues(sql, values)).statement.sources?.includes('v') ?? true

test.each<[string, unknown?]>([
  ['select * from v'],
  ['select * from t, app.`v`'],
  ['select * from (t, (v))'],
  ['select * from t straight_join v'],
  ['select * from t join u on t.a = f(1, 2), v'],
  ['select * from t join u on (select 1 from w where 1) left join v on 1'],
  ['select * from (select 1 from t where 1) s, v'],
  ['select * from t use index for order by (i), v'],
  ['select * from t join u on t.a = :limit, v'],
  ['select * from t join u on t.where = 1, v'],
  ['select * from { oj t left join v on 1 }'],
  ['select 1 from t where a in (table v)'],
  ['select 1 from t where 1 union select 1 from v'],
  ['with c as (select 1 from v) select * from c'],
  ['select \\Nfrom v'],
  ['select v(1)'],
  ['describe v'],
  ['select 1 from ? where 1', [raw('v')]],
  ['select ? from ??', ['t', 'app.v']],
  ['select 1 from ??', [['t', 'v']]],
  ["select '?' from ??", ['t', 'v']],
  ["select '?' from ?? where ?", ['v', 't']],
  ['select 1 from ??', [{ toString: () => 'v' }]],
])('%s may read the view', (sql, values) => {
  expect(mayRead(sql, values)).toBe(true)
})

test.each<[string, unknown?]>([
  ['select v, t.v, 1 as v from t where v in (v, 1) group by a, v having v order by a, v'],
  ['select 1 from t join u on t.v = coalesce(u.v, v) join w on (v = 1)'],
  ['select 1 from (select v from t) s'],
  ['select ?? from ?? where ?? = ?', [['a', 'v'], 'app.t', 't.v', 'v']],
])('%s does not read the view', (sql, values) => {
  expect(mayRead(sql, values)).toBe(false)
})
