/** Says why a server that takes writes gets none. */
import { type Claim, howToChoose, isLive } from './claim.js'
import type { Succession } from './succession.js'

type Choice = Pick<Succession, 'held' | 'appointed' | 'toRenumber'>

/** Why a server that takes writes is not used as the primary, in words for an operator. */
export function whyRefused({ node, epoch, isStray }: Claim, { held, appointed, toRenumber }: Choice): string {
  if (toRenumber?.claim.node === node) return 'was promoted, and is about to be used'
  const chosen = appointed ?? toRenumber?.claim.node
  if (chosen !== undefined) return `takes writes, and ${chosen.id} was chosen as the primary. It gets nothing.`
  if (held === undefined) return 'takes writes, but it is not known yet whether it is the primary'
  if (node.executed !== undefined && (isStray || epoch <= held.epoch)) {
    const what = isStray ? 'is a stray: it was promoted while' : 'takes writes, as an old primary would, although'
    return `${what} ${held.node.id} is the primary (split brain), and gets nothing. Make it a read-only replica. If it is to be the primary, point the replicas at it.`
  }
  if (epoch < held.epoch && node === held.node)
    return `is an old primary: it writes timeline ${epoch}, and its address led to timeline ${held.epoch} before. Check the address. If it is to be the primary, ${howToChoose(node)}`
  if (epoch < held.epoch || (epoch === held.epoch && !isStray && !isLive(held)))
    return `is an old primary: it writes timeline ${epoch}, and ${held.node.id} was promoted to timeline ${held.epoch}. Rejoin it as a standby before using it.`
  if (!isStray && epoch === held.epoch)
    return `is one of two primaries (split brain): it takes writes on the same timeline as ${held.node.id}, like a copy that follows no server, and gets nothing. Rebuild it as a standby.`
  if (!isStray) return `was promoted, and the primary ${held.node.id} is asked whether it still is one`
  return (
    `is a stray: it was promoted (timeline ${epoch}) while the primary ${held.node.id} went on (split brain), and gets nothing. Rebuild it as a standby. ` +
    `If it is to be the primary, run: npx tidemark use-primary NAME URL…`
  )
}
