/** An authority that is a function of the application. */
import type { Authority, ChosenServer } from '../../../core/cluster/authority.ts'
import { describeValue } from '../../../core/support/describe-value.ts'

/** `findPrimary` resolves to the name of the node that is the primary. */
export function functionAuthority(findPrimary: (signal: AbortSignal) => Promise<string | undefined>): Authority {
  return {
    name: 'the function given as authority',
    async ask(signal): Promise<ChosenServer> {
      const name = await findPrimary(signal)
      if (name === undefined) throw new Error('it returned undefined')
      if (typeof name !== 'string') throw new TypeError(`it returned ${describeValue(name)} instead of the name of a server`)
      return { name: describeValue(name), isAt: ({ id }) => id === name }
    },
  }
}
