/** The rules for statements that are sent before earlier ones have been answered. */
import { mutantsOf, type SourceMutant } from './mutant.ts'

const proxy = (name: string) => ['test/proxy/pipelines.long.test.ts', name] as const
const library = (name: string) => ['test/pool/pipelines.long.test.ts', name] as const

export const PIPELINE_MUTANTS: readonly SourceMutant[] = [
  ...mutantsOf('src/engines/sql/pool/queue/pipeline.ts', [
    [
      'early-statement-overtakes',
      'if (before.finish !== undefined) this.#sendPinned',
      'this.#sendPinned',
      library('results, errors and their order are those of a plain pool'),
    ],
  ]),
  ...mutantsOf('src/engines/sql/pool/queue/read-group.ts', [
    [
      'group-needs-no-fence',
      'readOnly: true, isCursor: true',
      "readOnly: true, guarantee: 'eventual', isCursor: true",
      library('queued reads see a commit that the replica lacks'),
    ],
  ]),
  ...mutantsOf('src/modes/commits/tracked-step.ts', [
    [
      'early-write-hides-later-read',
      'step.sentAt === undefined ? this.#bookmark?.seen : undefined',
      'this.#bookmark?.seen',
      library('with commit wait, the late answer to a write does not hide what its session has seen since'),
    ],
  ]),
  ...mutantsOf('src/proxy/client/route/following-reads.ts', [
    [
      'follower-in-failed-transaction',
      ' && this.#client.status !== STATUS.failed',
      '',
      proxy('a cancelled read fails its transaction, and the reads behind it'),
    ],
    [
      'follower-shows-replica-error',
      'answer.failure === undefined && ',
      '',
      proxy('a read that the replica refuses runs on the primary, and the others keep their answers'),
    ],
  ]),
]
