/** `npm run chaos -- --regions` */
import { EXIT } from '../../../src/cli/command.ts'
import { duration } from '../../../src/cli/format.ts'
import type { Terminal } from '../../../src/cli/terminal.ts'
import { describeReport, verdictOf } from '../../../src/cli/verify/describe-report.ts'
import type { RegionFault } from './faults.ts'
import { runRegionsChaos } from './run-regions-chaos.ts'

interface Settings {
  readonly durationMs: number
  readonly seed: number
  readonly faults: readonly RegionFault[]
  readonly json: boolean
}

export async function runRegionsCommand({ json, ...settings }: Settings, terminal: Terminal): Promise<number> {
  terminal.progress('starting 3 regions')
  const report = await runRegionsChaos({
    ...settings,
    signal: terminal.signal,
    onWarning: message => terminal.warn(message),
    onProgress: ({ elapsedMs, reads, doing }) => terminal.progress(`${duration(elapsedMs)}, ${reads} reads: ${doing}`),
  })
  const { faults, slowestRecoveryMs } = report
  const verdict = verdictOf(report)
  if (json) terminal.print(JSON.stringify(report, null, 2))
  else {
    terminal.print(...describeReport({ ...report, changed: [] }, terminal.paint))
    terminal.print(`After each round of faults, all regions had caught up within ${duration(slowestRecoveryMs)}.`)
    terminal.print(
      `Faults: ${Object.entries(faults)
        .map(entry => entry.join(' '))
        .join(', ')}.`,
      '',
    )
  }
  const absent = Object.keys(faults).filter(kind => faults[kind] === 0)
  if (verdict.kind === 'holds' && absent.length === 0) {
    if (!json) terminal.print(terminal.paint('green', verdict.text))
    return EXIT.OK
  }
  terminal.fail(
    verdict.kind === 'holds' ? `Nothing is proved about faults that never happened: ${absent.join(', ')}.` : verdict.text,
  )
  return verdict.kind === 'violated' ? EXIT.FAILED : EXIT.INCONCLUSIVE
}
