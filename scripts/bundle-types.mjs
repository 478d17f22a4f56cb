// Joins the declarations that the entry points need into a few files beside the bundles, and leaves out all others.
import { isAbsolute, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { build } from 'rolldown'
import { dts } from 'rolldown-plugin-dts'
import { entryPoints } from './entry-points.mjs'

const compiled = fileURLToPath(new URL('../dist', import.meta.url))

// One build for all entry points, so that each type is declared once. Two copies of a class with private members would be
// different types, and the middleware would not accept the database.
await build({
  input: entryPoints(compiled, '.d.ts'),
  plugins: [dts({ dtsOnly: true, generator: 'oxc', tsconfig: false })],
  external: id => !id.startsWith('.') && !isAbsolute(id),
  checks: { bundlerTimings: false },
  output: {
    dir: join(compiled, 'bundle'),
    entryFileNames: '[name].d.ts',
    chunkFileNames: 'shared-[name]-[hash].d.ts',
    minifyInternalExports: false,
  },
})
