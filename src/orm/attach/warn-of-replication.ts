import { isTokenless } from '../../core/token/history.js'
import type { Attachment } from './attachment.js'
import type { AttachOptions } from './options.js'

const DRY_RUN = 'The dry run moves all of them to the primary, so start with one process. '
const JOBS = 'The primary serves reads outside a session, such as those of jobs, so run a report in db.session().run(). '

/** For an ORM that has sent reads to replicas by itself, some of which now load the primary. */
export function warnOfReplication(orm: string, { log }: Attachment, { useReplicas, guarantee }: AttachOptions): void {
  const ofDryRun = useReplicas === false ? DRY_RUN : ''
  const ofMode = isTokenless(guarantee) ? 'The primary serves them while the replicas lag. ' : JOBS

  log.warn(
    `${orm} has the option replication, but Tidemark now routes its replica reads. ${ofDryRun}${ofMode}See docs/start.md#if-you-already-read-from-replicas`,
  )
}
