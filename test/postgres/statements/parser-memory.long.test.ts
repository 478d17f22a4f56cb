import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { promisify } from 'node:util'
import { describe, expect, test } from 'vitest'
import { compiledTree } from '../../support/compiled-tree.js'

const NODE_24 = join(import.meta.dirname, '../../../.tmp/node-24/bin/node')
const isMissing = !existsSync(NODE_24)
if (isMissing) console.warn('Skipped the memory of the parser: Node 24 is not installed. Run: npm run setup:servers')

/** V8 optimizes synchronously here, so that the result does not depend on the speed of its background threads. */
async function runWithParser(program: string, flags: string[] = []) {
  const parser = pathToFileURL(join(await compiledTree(), 'src/engines/postgres/statement/text/parser.js'))
  const source = `import { loadParser, parse, parserReplacement } from '${parser}'\n${program}`
  const { stdout } = await promisify(execFile)(NODE_24, ['--wasm-sync-tier-up', ...flags, '--input-type=module', '-e', source])
  return JSON.parse(stdout)
}

const PARSE_AND_CRASH = `
  const parseMany = () => {
    for (let n = 0; n < 200; n++) parse('select a, b from t join u on t.id = u.id limit ' + n)
  }
  await loadParser()
  parseMany()
  const { failure } = parse('select ' + "','+".repeat(15_000) + '1')
  await parserReplacement()
  parseMany()
  for await (const _ of process.getBuiltinModule('v8').getHeapSnapshot());
  parseMany()
  const status = process.getBuiltinModule('fs').readFileSync('/proc/self/status', 'utf8')
  console.log(JSON.stringify({ failure, peakMb: /VmHWM:\\s*(\\d+)/.exec(status)[1] / 1024 }))`

/** The tag includes a hash of all flags. */
const FLAG_HASHES = `
  import { cachedDataVersionTag } from 'node:v8'
  const before = cachedDataVersionTag()
  await loadParser()
  console.log(JSON.stringify({ before, after: cachedDataVersionTag() }))`

describe.skipIf(isMissing || process.platform !== 'linux')('the parser on Node 24', () => {
  test('needs little memory, also after it was replaced and after a heap snapshot', async () => {
    const { failure, peakMb } = await runWithParser(PARSE_AND_CRASH)

    expect(failure).toContain('crashed')
    expect(peakMb).toBeLessThan(250)
  })

  test('restores the tiering flags', async () => {
    const { after } = await runWithParser(FLAG_HASHES)
    const { before: expected } = await runWithParser(FLAG_HASHES, ['--no-flush-liftoff-code'])

    expect(after).toBe(expected)
  })

  test.each(['--liftoff-only', '--no-wasm_dynamic_tiering'])('changes no V8 flag if Node was started with %s', async flag => {
    const { before, after } = await runWithParser(FLAG_HASHES, [flag])

    expect(after).toBe(before)
  })
})
