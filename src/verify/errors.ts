import { TidemarkError } from '../core/support/errors.ts'

/** A verification run was not possible, or left something behind on the servers. The message has the reason and the remedy. */
export class VerifyError extends TidemarkError {
  declare readonly code: 'TIDEMARK_VERIFY'
  constructor(message: string, options?: ErrorOptions) {
    super('TIDEMARK_VERIFY', message, options)
  }
}
