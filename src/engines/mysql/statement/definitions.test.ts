import { expect, test } from 'vitest'
import { Definitions } from './definitions.ts'

test('a view WITH ROLLUP, as MySQL prints it, may run on a replica', () => {
  const text =
    'select rollup_group_item(`app`.`t`.`a`,0) AS `a`,rollup_sum_switcher(sum(`app`.`t`.`n`)) AS `s` from `app`.`t` group by `app`.`t`.`a` with rollup'
  expect(new Definitions([{ kind: 'view', name: 'totals', text }]).dependenceOf('totals').obstacle).toBeUndefined()
})
