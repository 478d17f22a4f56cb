/** Property tests get the same inputs in every run, except at night. `TIDEMARK_TEST_SEED` replays the seed of a failure. */
import * as fc from 'fast-check'
import { IS_NIGHTLY } from './nightly.ts'

const chosen = process.env.TIDEMARK_TEST_SEED
if (chosen && !/^-?\d+$/.test(chosen)) throw new Error(`TIDEMARK_TEST_SEED must be a whole number, not "${chosen}"`)

if (chosen || !IS_NIGHTLY) fc.configureGlobal({ seed: Number(chosen || 1) })
