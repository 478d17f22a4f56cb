import { BaseSequencer, type TestSpecification } from 'vitest/node'

/** Parts of paths, the slowest first. `.ci/run` prints the slowest files. */
const SLOW = [
  '.nightly.',
  'engines/parity',
  'cli/verify',
  'test/rules/',
  'test/patroni/',
  'test/proof/',
  'postgres/matrix/',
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

/** On a fresh clone Vitest sorts by size, so a short file that runs a whole table would start last, and end alone. */
export class SlowFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const sorted = await super.sort(files)
    // A worker is reused only within its project.
    return sorted.sort((a, b) => a.project.name.localeCompare(b.project.name) || rankOf(a) - rankOf(b))
  }
}
