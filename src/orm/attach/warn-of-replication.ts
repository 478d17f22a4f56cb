import { isTokenless } from '../../core/position/guarantee.ts'
import { guaranteeOf } from '../../engines/sql/config/default-guarantee.ts'
import type { Attachment } from './attachment.ts'
import type { AttachOptions } from './contract/options.ts'

const GUIDE = 'See docs/two-pools.md'
const DRY_RUN = 'The dry run moves all of them to the primary, so start with one process. '
const JOBS = "The primary serves those of POSTs and jobs. To keep the ORM's routing instead, pass keepRouting: true. "

/** For an ORM that has sent reads to replicas by itself, some of which now load the primary. */
export function warnOfReplication(orm: string, { log, keepsRouting }: Attachment, options: AttachOptions): void {
  const isDryRun = options.useReplicas === false
  const option = options.readers === undefined ? 'keepRouting' : 'readers'
  if (keepsRouting && isDryRun) log.warn(`useReplicas: false sends every read to the primary, despite ${option}. ${GUIDE}`)
  if (keepsRouting) return

  const ofDryRun = isDryRun ? DRY_RUN : ''
  const ofMode = isTokenless(guaranteeOf(options)) ? 'The primary serves them while the replicas lag. ' : JOBS
  log.warn(`${orm} has the option replication, but Tidemark now routes its replica reads. ${ofDryRun}${ofMode}${GUIDE}`)
}
