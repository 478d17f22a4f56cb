import { expect, test } from 'vitest'
import { describeReport } from './describe-report.ts'
import type { NodeLine } from './observer.ts'

const node = (role: string, usable: boolean, region?: string) => ({ node: role, role, usable, region }) as NodeLine

test.each([
  [/^OK: 1 primary, 1 usable replica$/, [node('primary', true), node('replica', true)]],
  [/^No usable replica: /, [node('primary', true), node('replica', false)]],
  [/^No usable replica in region 2: /, [node('primary', true, '1'), node('replica', true, '1'), node('primary', true, '2')]],
])('the last line matches %s', (line, nodes) => {
  expect(describeReport({ ok: true, nodes, findings: [], authority: undefined }, (_, words) => words).at(-1)).toMatch(line)
})
