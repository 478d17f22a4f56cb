import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'
import { DIST } from '../../support/build-once.ts'

/** V8 optimizes synchronously here, so that the result does not depend on the speed of its background threads. */
async function runWithParser(program: string) {
  const parser = pathToFileURL(join(DIST, 'engines/postgres/statement/parser/parser.js'))
  const source = `import { loadParser, parse } from '${parser}'\n${program}`
  const { stdout } = await promisify(execFile)(process.execPath, ['--wasm-sync-tier-up', '--input-type=module', '-e', source])
  return JSON.parse(stdout)
}

const PARSE_AND_CRASH = `
  const parseMany = () => {
    for (let n = 0; n < 200; n++) parse('select a, b from t join u on t.id = u.id limit ' + n)
  }
  await loadParser()
  parseMany()
  const { failure } = parse('select ' + "','+".repeat(15_000) + '1')
  parseMany()
  for await (const _ of process.getBuiltinModule('v8').getHeapSnapshot());
  parseMany()
  const status = process.getBuiltinModule('fs').readFileSync('/proc/self/status', 'utf8')
  console.log(JSON.stringify({ failure, peakMb: /VmHWM:\\s*(\\d+)/.exec(status)[1] / 1024 }))`

/** The grammar is one function of 100 kB, and some releases of V8 need about 600 MB to optimize it. */
test.skipIf(process.platform !== 'linux')('the parser needs little memory, also after a crash and a heap snapshot', async () => {
  const { failure, peakMb } = await runWithParser(PARSE_AND_CRASH)

  expect(failure).toContain('crashed')
  expect(peakMb).toBeLessThan(250)
})

const BURST_OF_CRASHES = `
  await loadParser()
  const failures = Array.from({ length: 100 }, (_, n) => parse('select ' + "','+".repeat(15_000) + n).failure)
  await new Promise(resolve => setTimeout(resolve, 0))
  const crashes = failures.filter(failure => failure === 'the parser crashed on it').length
  console.log(JSON.stringify({ crashes, parsesAgain: 'statements' in parse('select 1') }))`

test('a burst of texts crashes the parser only a few times, and it works again in the next turn', async () => {
  expect(await runWithParser(BURST_OF_CRASHES)).toEqual({ crashes: 5, parsesAgain: true })
})
