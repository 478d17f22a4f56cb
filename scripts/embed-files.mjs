// Puts the files that the package reads into its code: the SQL parser's WebAssembly, the web pages, and an example's SQL. A file
// that lies beside the code is left behind by bundlers, and by what collects the files of an application for a container or a serverless
// function.
// It changes what tsc has compiled into dist.
import { readdir, readFile, writeFile } from 'node:fs/promises'
import { resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { brotliCompressSync, constants } from 'node:zlib'

const root = fileURLToPath(new URL('..', import.meta.url))
const compiled = resolve(root, 'dist')
const read = (path, encoding = 'utf8') => readFile(resolve(root, path), encoding)

await writeFile(`${compiled}/engines/postgres/statement/parser/libpg-query.js`, await parser('node_modules/libpg-query'))
await writeFile(`${compiled}/dashboard/page-file.js`, await page('src/dashboard/page', 'node_modules/uplot'))
const demoFiles = JSON.stringify(await filesIn('src/cli/demo/web/page'))
await writeFile(
  `${compiled}/cli/demo/web/page-file.js`,
  `const FILES = ${demoFiles}\nexport const pageFile = name => FILES[name]\n`,
)
const converge = JSON.stringify(await read('examples/regions/converge.sql'))
await writeFile(`${compiled}/cli/demo/regions/converge-sql.js`, `export const CONVERGE_SQL = ${converge}\n`)

/** The npm package's own code, as one module of ES, with its WebAssembly as a text. */
async function parser(from) {
  const notices = (await read('scripts/parser-notices.txt')) + (await read(`${from}/LICENSE`))
  // The best quality takes thirty times as long, for an eighth less.
  const params = { [constants.BROTLI_PARAM_QUALITY]: 9 }
  const binary = await read(`${from}/wasm/libpg-query.wasm`, null)
  const wasm = brotliCompressSync(binary, { params }).toString('base64')
  let library = await read(`${from}/wasm/index.js`)
  for (const [part, by] of [
    // It has nothing but types.
    ['export * from "@pgsql/types";', ''],
    ["import PgQueryModule from './libpg-query.js';", ''],
    // The first `loadModule()` gets the embedded copy, as if its caller had passed it.
    ['const wasm = args[0]?.wasm;', 'const wasm = compiledWasm ? undefined : await (embedded ??= compileEmbedded());'],
    // The package loads the parser when it is imported. Tidemark loads it when it needs it.
    ['\ninstantiate();', ''],
  ]) {
    if (!library.includes(part)) throw new Error(`libpg-query has changed: there is no ${part} in it any more`)
    library = library.replace(part, by)
  }
  return `/*!
${notices}*/
import { promisify } from 'node:util'
import { brotliDecompress } from 'node:zlib'
let embedded
// Both steps run off the main thread. With one chunk for the whole result, the first takes one turn of the event loop.
async function compileEmbedded() {
  const packed = Buffer.from('${wasm}', 'base64')
  return WebAssembly.compile(await promisify(brotliDecompress)(packed, { chunkSize: ${binary.length + 1} }))
}
const PgQueryModule = loaderOf()
// With these, which a bundle may have, the loader would look for its file.
function loaderOf(__dirname, __filename, require, exports, module, define) {
${await read(`${from}/wasm/libpg-query.js`)}
return PgQueryModule
}
${library}`
}

/** Our own files and uPlot's, so that the page needs no internet. */
async function page(own, uplot) {
  const files = await filesIn(own)
  files['uplot.css'] = await read(`${uplot}/dist/uPlot.min.css`)
  // MIT: the notice goes with the copy.
  files['uplot.js'] = `/*!\n${await read(`${uplot}/LICENSE`)}*/\n${await read(`${uplot}/dist/uPlot.iife.min.js`)}`
  return `const FILES = ${JSON.stringify(files, null, 1)}\nexport const pageFile = async name => Buffer.from(FILES[name])\n`
}

/** The text of each file in a folder, by name. */
async function filesIn(folder) {
  const names = await readdir(resolve(root, folder))
  return Object.fromEntries(await Promise.all(names.map(async name => [name, await read(`${folder}/${name}`)])))
}
