/** The rules for statements that are sent before earlier ones have been answered. */
import { mutantsOf, type SourceMutant } from './mutant.ts'

const proxy = (name: string) => ['test/proxy/pipelines.long.test.ts', name] as const
const library = (name: string) => ['test/pool/pipelines.long.test.ts', name] as const

export const PIPELINE_MUTANTS: readonly SourceMutant[] = [
  ...mutantsOf('src/engines/sql/pool/pipeline.ts', [
    [
      'early-statement-overtakes',
      'if (before.finish !== undefined) this.#sendPinned',
      'this.#sendPinned',
      library('results, errors and their order are those of a plain pool'),
    ],
  ]),
  ...mutantsOf('src/engines/sql/pool/read-group.ts', [
    [
      'group-needs-no-fence',
      'readOnly: true, isCursor: true',
      "readOnly: true, guarantee: 'eventual', isCursor: true",
      library('reads share a trip to the primary if the replica lags'),
    ],
  ]),
  ...mutantsOf('src/proxy/client/route/following-reads.ts', [
    [
      'follower-overtakes-write',
      'if (request === undefined || !mayFollow(request, client)) break',
      'if (request === undefined) break',
      proxy('with latest a read sees the write before it in the same pipeline'),
    ],
    [
      'follower-in-failed-transaction',
      ' && this.#client.status !== STATUS.failed',
      '',
      proxy('after "begin read only", the answers are those of a direct connection'),
    ],
    [
      'follower-shows-replica-error',
      'answer.failure === undefined && ',
      '',
      proxy('a read that the replica refuses runs on the primary, and the others keep their answers'),
    ],
  ]),
]
