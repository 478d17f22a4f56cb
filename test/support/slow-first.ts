import { BaseSequencer, type TestSpecification } from 'vitest/node'

/** These keep a core busy with polling for as long as they run, so several at once only prolong each other. */
const HEAVY = ['engines/parity', 'cli/verify.', 'test/rules/', 'postgres/matrix/']
const FILES_PER_HEAVY = 7

/** Parts of paths, the slowest first. `.ci/run` prints the slowest files. */
const SLOW = [
  '.nightly.',
  ...HEAVY,
  'test/recovery/',
  'test/patroni/',
  'test/proof/',
  'test/strategies/',
  'cli/verify',
  'mysql/contract',
  'test/engines/',
  'demo.long',
  'docs/docs.long',
  'browser',
  'regions/',
  'test/mysql/',
  'postgres/failover/',
]

function rankOf({ moduleId }: TestSpecification): number {
  const index = SLOW.findIndex(part => moduleId.includes(part))
  return index === -1 ? SLOW.length : index
}

function spreadHeavy(files: readonly TestSpecification[]): TestSpecification[] {
  const heavy = files.filter(({ moduleId }) => HEAVY.some(part => moduleId.includes(part)))
  const spread = files.filter(file => !heavy.includes(file))

  for (const [index, file] of heavy.entries()) spread.splice(index * FILES_PER_HEAVY, 0, file)
  return spread
}

/** On a fresh clone Vitest sorts by size, so a short file that runs a whole table would start last, and end alone. */
export class SlowFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const sorted = (await super.sort(files)).sort((a, b) => rankOf(a) - rankOf(b))

    // A worker is reused only within its project.
    const projects = [...new Set(files.map(({ project }) => project.name))].sort()
    return projects.flatMap(name => spreadHeavy(sorted.filter(({ project }) => project.name === name)))
  }
}
