/** Compares the result that a dry run logs with the share of reads that the replica serves under the same requests. */
import { count, percent } from '../markdown.mjs'
import type { DeploymentOptions } from './deployment.ts'
import { Load } from './load.ts'
import type { Mode, ReadCounts } from './modes.ts'
import { type Stage, withFreshStart } from './turn.ts'

export interface Prediction {
  readonly mode: Mode
  readonly logged: string
  readonly served: ReadCounts
}

export async function checkDryRun(stage: Stage, options: DeploymentOptions): Promise<Prediction> {
  // A dry run counts from its process's start, so neither run has a separate warmup. A fixed rate could overload
  // a process that has just started, so the clients wait for their responses.
  const serve = (isDryRun: boolean) =>
    withFreshStart(stage, { ...options, isDryRun }, async (deployment, mix) => {
      const { errors } = await new Load(mix, stage.sizes.warmUp, 1).flatOut()
      if (errors.length > 0) throw new Error(`${options.mode}: ${errors.length} requests failed, such as ${errors[0]}`)
      return { reads: await deployment.reads(), log: await deployment.close() }
    })

  const { log } = await serve(true)
  const logged = log.match(/Dry run:.*/g)?.at(-1)
  if (logged === undefined) throw new Error(`${options.mode}: the dry run logged no result:\n${log}`)
  return { mode: options.mode, logged, served: (await serve(false)).reads }
}

export function describePrediction({ mode, logged, served: { onReplica, total } }: Prediction): string {
  return `${mode}\n  ${logged}\n  With replicas on, they served ${percent(onReplica / total)} of ${count(total)} reads.`
}
