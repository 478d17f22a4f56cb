/** Whether this is the nightly build, which runs the tables in full and draws random seeds. `vitest.config.ts` sets it. */
export const IS_NIGHTLY = process.env.TIDEMARK_TEST_NIGHTLY === '1'
