import { expect, test } from 'vitest'
import { describeReport } from './describe-report.js'
import type { NodeLine } from './observer.js'

const node = (role: string, usable: boolean, region?: string) => ({ node: role, role, usable, region }) as NodeLine

test.each([
  [/^Fine/, [node('primary', true), node('replica', true)]],
  [/^No replica can be used: /, [node('primary', true), node('replica', false)]],
  [/^No replica can be used in region 2: /, [node('primary', true, '1'), node('replica', true, '1'), node('primary', true, '2')]],
])('the last line matches %s', (line, nodes) => {
  expect(describeReport({ ok: true, nodes, findings: [], authority: undefined }, (_, words) => words).at(-1)).toMatch(line)
})
