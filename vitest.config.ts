import { defineConfig } from 'vitest/config'

const LONG = '**/*.long.test.ts'
// Some examples have dependencies of their own.
const INSTALLED = '**/node_modules/**'

export default defineConfig({
  // Examples import the library by its name, which stands for its sources here.
  resolve: { tsconfigPaths: true },
  test: {
    testTimeout: 30_000,
    hookTimeout: 60_000,
    // The condition is what counts: a busy machine may take its time.
    expect: { poll: { timeout: 20_000 } },
    // Real clusters are started by the test files; two at a time is what a small machine carries.
    maxWorkers: 2,
    projects: [
      {
        extends: true,
        // Starting a process for each file would take longer than these tests do.
        test: { name: 'unit', include: ['src/**/*.test.ts', 'proof/**/*.test.ts'], exclude: [LONG], isolate: false },
      },
      {
        extends: true,
        test: {
          name: 'integration',
          include: ['test/**/*.test.ts', 'examples/**/*.test.ts'],
          exclude: [LONG, INSTALLED],
          setupFiles: 'test/support/setup.ts',
        },
      },
      {
        extends: true,
        // Many of them restart servers several times. The limit only ends a test that hangs.
        test: {
          name: 'long',
          testTimeout: 120_000,
          include: [`{src,proof,test,examples}/${LONG}`],
          setupFiles: 'test/support/setup.ts',
        },
      },
    ],
  },
})
