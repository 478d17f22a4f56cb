import { MissingPeerError } from '../core/support/errors.ts'

/** Runs `load`, which imports the package `name`. Throws `MissingPeerError` if the package is not installed. */
export async function importDriver<Driver>(name: string, load: () => Promise<Driver>): Promise<Driver> {
  try {
    return await load()
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ERR_MODULE_NOT_FOUND') throw error
    throw new MissingPeerError(name, 'The test cluster of tidemark/testing', { cause: error })
  }
}
