/** Replaces those remedies of a dry run that would advise an option which the application has set already. */
import type { Remedies } from '../../../core/notices/advice.ts'

const WITH_DEFERRAL: Remedies = {
  transaction:
    'Declare those that only read as read-only. Any other stays on the primary once its request, its isolation level or one of its statements needs that. For reads in a POST, see docs/recipes/graphql.md.',
}

const NAME_THE_USER = "The token store helps only if the middleware's `user` returns an id for these requests."
const WITH_STORE: Remedies = { 'no-token': NAME_THE_USER, 'late-writes': NAME_THE_USER }

interface Configured {
  readonly defersBegin: boolean
  readonly hasStore: boolean
}

export function dryRunRemedies(ofEngine: Remedies | undefined, { defersBegin, hasStore }: Configured): Remedies {
  return { ...ofEngine, ...(defersBegin && WITH_DEFERRAL), ...(hasStore && WITH_STORE) }
}
