/** The rules that keep the options of `db.withOptions()` away from other statements. */
import { mutantsOf, type SourceMutant } from './mutant.ts'

const SUITE = 'options reach the statements of their function, and no others, on PostgreSQL'
const rule = (name: string) => ['test/rules/with-options.long.test.ts', `${SUITE} ${name}`] as const
const OUTLIVING = rule('work that outlives the function loses the options that weaken it')

const unit = (file: string, name: string) => [`src/engines/sql/options/${file}.test.ts`, name] as const
const ending = (how: string) => unit('options-calls', `later work loses an opt-out once the function ${how}`)

const OPT_IN_SUITE = 'a function that opts in reads as in a GET, on PostgreSQL'
const optIn = (name: string) => ['test/rules/opt-in.long.test.ts', `${OPT_IN_SUITE} ${name}`] as const
const SIBLINGS = optIn('its concurrent siblings stay on the primary')

export const WITH_OPTIONS_MUTANTS: readonly SourceMutant[] = [
  ...mutantsOf('src/engines/sql/options/options-calls.ts', [
    ['options-reach-sibling', 'this.storage.run(call, work)', '(this.storage.enterWith(call), work())', rule('eventual')],
    ['opt-in-reaches-request', 'session.needs.hasOptedIn = true', "session.needs.chosen = 'in-request'", SIBLINGS],
    ['options-never-end', 'result.finally(() => call.end())', 'result', OUTLIVING],
    ['options-outlive-return', 'if (!(result instanceof Promise)) call.end()', '', ending('returns')],
    ['options-outlive-rejection', 'finally(() => call.end())', 'then(value => (call.end(), value))', ending('rejects')],
    [
      'options-reach-other-session',
      '|| call.appliesTo(session)',
      '|| true',
      rule('a fork gets the options, and another session is logged instead'),
    ],
  ]),
  ...mutantsOf('src/engines/sql/send/begin-deferral.ts', [
    [
      'named-route-defers',
      'needs.mayWrite &&',
      'needs.mayWrite && needs.chosen === undefined &&',
      optIn('a request that only names its guarantee keeps its transactions on the primary'),
    ],
  ]),
  ...mutantsOf('src/engines/sql/options/routing-options.ts', [
    [
      'any-policy-lasts',
      'usual === COMMITTED ||',
      'true ||',
      unit('routing-options', 'the policy "named" in place of "all" on 3 servers outlives its function: false'),
    ],
    [
      'fenced-ladder-ends',
      'allowsStale(defaults.ladder) &&',
      'false &&',
      unit('routing-options', 'a fenced ladder in place of a stale one outlives its function: true'),
    ],
    [
      'opt-in-never-ends',
      "guarantee === 'latest' ?",
      "guarantee !== 'eventual' ?",
      optIn('work that outlives it returns to the primary'),
    ],
  ]),
  ...mutantsOf('src/engines/sql/options/options-call.ts', [
    [
      'not-ready-outside-session',
      " && name !== 'notReady'",
      '',
      unit('options-calls', 'the ladder outside a session, with latest'),
    ],
  ]),
  ...mutantsOf('src/engines/sql/options/in-transaction.ts', [
    [
      'same-policy-is-refused',
      'one?.name === other.name',
      'false',
      unit('in-transaction', "a write with the transaction's policy again runs"),
    ],
  ]),
  ...mutantsOf('src/engines/sql/pool/client-rules.ts', [
    [
      'options-stay-on-client',
      'this.#begunIn = call',
      'this.#begunIn ??= call',
      rule("a client's next transaction does not get the policy of the previous one"),
    ],
  ]),
  ...mutantsOf('src/orm/prisma.ts', [
    [
      'options-reach-batch',
      'batchKeyOf(db.currentSession)',
      'db.currentSession',
      ['src/orm/prisma.test.ts', 'operations share a tick only within one call of withOptions'],
    ],
  ]),
]
