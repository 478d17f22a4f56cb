/** Tells an operator why a server that takes writes gets none. */

import type { Node } from '../node/node.ts'
import type { Choice, NoPrimaryReason } from './choice.ts'
import { type Claim, isLive } from './claim.ts'
import type { Evidence } from './evidence.ts'

const FOLLOWED = {
  none: 'no standby follows either',
  each: 'standbys follow each',
  either: 'standbys may follow either',
  cascade: 'no standby is known to have been pointed at the promoted one (a cascading standby follows any promotion)',
  unreported:
    'no replica reports which one it follows (that requires the privilege REPLICATION CLIENT, on MariaDB REPLICA MONITOR)',
} as const

/** Why no server is used as the primary, and what to do. */
export function whyNoPrimary(refusal: NoPrimaryReason): string {
  switch (refusal.kind) {
    case 'not-ready': {
      const { id, role, problem } = refusal.node
      const { reachable } = refusal.node.health
      if (reachable && role === 'primary' && problem !== undefined)
        return `${id} was chosen as the primary, but cannot be used, so all writes fail: it ${problem.reason}`
      return `${id} was chosen as the primary, but ${reachable ? 'does not accept writes' : 'cannot be reached'}, so all writes fail. Promote or start it, or choose another server.`
    }
    case 'unreachable':
      return `${refusal.node.id} is the primary, and cannot be reached. Start it, or ${howToChoose(refusal.node)}`
    case 'polling':
      return `${refusal.node.id} has restarted, and another server was promoted. Tidemark is checking which of the two is the primary`
    case 'still-followed': {
      const { promoted, standby, silent } = refusal
      return `${namesOf([promoted])} accepts writes, but ${standby.id} still replicates from the earlier primary, and ${silent.id} cannot be reached. The promotion may be a mistake, so neither is used. Restore the connection to ${silent.id}, shut that server down, or ${howToChoose(promoted.node)}`
    }
    case 'outdated': {
      const { writers, witness, newer } = refusal
      const known = `${namesOf(writers)} ${writers.length === 1 ? 'accepts' : 'accept'} writes, but ${witness.id} knows of a newer primary`
      if (newer === undefined)
        return `${known}, which cannot be reached. New writes would be lost. Start the newer primary, or ${howToChoose(witness)}`
      const { node, decided } = writers[0]!
      const against = decided > newer.decided ? `a newer stored decision names ${node.id}` : 'no standby is known to follow it'
      return `${known}, ${namesOf([newer])}. That server responds, but ${against}, so neither is used (split brain). To choose one, ${howToChoose(witness)}`
    }
    case 'split-brain': {
      const { node } = refusal.writers[0]!
      const repoint = node.position.executed ? '' : 'point the standbys at the right one, '
      return `${namesOf(refusal.writers)} accept writes, and ${FOLLOWED[refusal.followed]}: Tidemark cannot determine which is the primary, so none is used (split brain). Make the wrong one a ${node.position.executed ? 'read-only replica' : 'standby'}, ${repoint}or ${howToChoose(node)}`
    }
  }
}

/** Why `choice` does not use this server. */
export function whyRefused({ node, timelineId, isStray }: Claim, choice: Choice, { inUse, appointed }: Evidence): string {
  if (choice.action === 'refuse') return `is not used as the primary: ${whyNoPrimary(choice.refusal)}`
  const next = choice.action === 'renumber' ? choice.claim.node : undefined
  if (next === node) return 'was promoted, and is about to be used'

  const chosen = appointed?.node ?? next
  if (chosen !== undefined) return `accepts writes, but ${chosen.id} was chosen as the primary. It receives no queries.`
  if (inUse === undefined) return 'accepts writes, but Tidemark does not know yet whether it is the primary'

  if (node.position.executed !== undefined && (isStray || timelineId <= inUse.timelineId)) {
    const what = isStray ? 'is a stray: it was promoted while' : 'accepts writes, as an old primary would, although'
    return `${what} ${inUse.node.id} is the primary (split brain), and receives no queries. Make it a read-only replica. If it should be the primary, point the replicas at it.`
  }

  if (timelineId < inUse.timelineId && node === inUse.node)
    return `is an old primary: it is on timeline ${timelineId}, but its address led to timeline ${inUse.timelineId} before. Check the address. If it should be the primary, ${howToChoose(node)}`
  if (timelineId < inUse.timelineId || (timelineId === inUse.timelineId && !isStray && !isLive(inUse)))
    return `is an old primary: it is on timeline ${timelineId}, and ${inUse.node.id} was promoted to timeline ${inUse.timelineId}. Rejoin it as a standby before using it.`
  if (!isStray && timelineId === inUse.timelineId)
    return `is one of two primaries (split brain): it accepts writes on the same timeline as ${inUse.node.id}, like a copy that follows no server, and receives no queries. Rebuild it as a standby.`
  if (!isStray) return `was promoted, and Tidemark is checking whether ${inUse.node.id} is still the primary`

  return (
    `is a stray: it was promoted (timeline ${timelineId}) while the primary ${inUse.node.id} kept running (split brain), and receives no queries. Rebuild it as a standby. ` +
    `If it should be the primary, run: npx --no tidemark use-primary NAME URL…`
  )
}

/**
 * What to add to the error of a connection to `silent`, if a promoted server answers and is refused. `undefined`: there is none,
 * or it is about to take over.
 */
export function whyNoSuccessor(silent: Node, choice: Choice, { claims, appointed }: Evidence): string | undefined {
  const isRefused = (claim: Claim) => claim.node !== silent && isLive(claim) && (claim.isStray || choice.action === 'refuse')
  const other = appointed === undefined ? claims.all.find(isRefused)?.node : undefined
  if (other === undefined) return undefined

  const command = other.position.executed
    ? `call db.usePrimary('${other.id}')`
    : `run: npx --no tidemark use-primary ${other.id} URL…`
  return `${silent.id} cannot be reached. ${other.id} accepts writes, but is not used, because it may have been promoted by mistake. If it should be the primary, ${command}`
}

function howToChoose({ position }: Node): string {
  return position.executed === undefined
    ? 'run: npx --no tidemark use-primary NAME URL…'
    : 'point the replicas at the new primary'
}

function namesOf(writers: readonly Claim[]): string {
  return writers
    .map(({ node, timelineId }) => (node.position.executed === undefined ? `${node.id} (timeline ${timelineId})` : node.id))
    .join(' and ')
}
