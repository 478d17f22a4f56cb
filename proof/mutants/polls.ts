/** Results that are kept from one poll to the next. Each mutant keeps one although its cause has changed. */
import { mutantsOf, type SourceMutant } from './mutant.ts'

const choice = (name: string) => ['src/core/failover/standing-choice.test.ts', name] as const
const newFact = (fact: string) => choice(`a new ${fact} causes an election`)
const NODES = ['proof/simulated/simulated-database.test.ts', 'the list of nodes is replaced when a node leaves or joins'] as const

export const POLL_MUTANTS: readonly SourceMutant[] = [
  ...mutantsOf('src/core/failover/standing-choice.ts', [
    ['choice-outlasts-role', 'role !== node.role || ', '', newFact('role')],
    ['choice-outlasts-restart', 'incarnation !== node.incarnation || ', '', newFact('incarnation')],
    ['choice-outlasts-timeline', ' && lineageOf(system, epoch) === node.position.timeline', '', newFact('timeline')],
    ['choice-outlasts-record', ' || record > (node.position.record ?? 0)', '', newFact('record')],
    ['choice-outlasts-decision', 'decided !== node.position.decided || ', '', newFact('decision')],
    [
      'choice-ignores-times',
      ' || node.position.decided !== claim.decided',
      '',
      choice("the primary's unchanged answer proves that it lacks a standby's decision"),
    ],
    [
      'choice-outlasts-silence',
      '!node.usable || ',
      '',
      choice('a silent standby is a witness again with its first unchanged answer'),
    ],
    [
      'choice-outlasts-removal',
      '!claims.isSole(claim)',
      'false',
      choice("a standby's unchanged answer does not bring a removed primary back"),
    ],
  ]),
  ...mutantsOf('src/core/topology/membership.ts', [
    ['nodes-miss-addition', 'this.nodes = [...this.nodes, target]', '', NODES],
    ['nodes-miss-removal', 'target !== byNode.get(node)', 'true', NODES],
  ]),
  ...mutantsOf('src/engines/postgres/server/settings/connection-view.ts', [
    [
      'difference-outlasts-settings',
      'if (!this.#differences.has(primary)) {',
      'primary = this.first ??= primary\nif (!this.#differences.has(primary)) {',
      ['src/engines/postgres/server/settings/connection-view.test.ts', 'new settings on either side are compared anew'],
    ],
  ]),
  ...mutantsOf('src/engines/postgres/statement/watch/knowledge.ts', [
    [
      'fingerprint-misses-new-names',
      'this.#query?.size !== size',
      'this.#query === undefined',
      [
        'src/engines/postgres/statement/watch/catalog-watch.test.ts',
        'a check covers the names that were learned since the previous one',
      ],
    ],
  ]),
]
