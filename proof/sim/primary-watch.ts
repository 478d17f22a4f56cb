import type { Cluster } from '../../src/core/cluster/cluster.ts'
import type { Rule } from '../../src/core/failover/choice.ts'
import type { Claim } from '../../src/core/failover/claim.ts'
import type { Node } from '../../src/core/node/node.ts'

/** A router has chosen `claim` in the place of `previous`. `decided`: the decision that it had found for `claim`. */
interface Change {
  readonly cluster: Cluster
  readonly claim: Claim
  readonly decided: number
  readonly previous: Claim | undefined
}

/** For each rule, what is wrong if it has changed the primary like this. Calls none of the code that it checks. */
const OBJECTIONS: Record<Rule, (change: Change) => string | false> = {
  operator: () => false,
  authority: ({ cluster, claim }) => cluster.appointed !== claim.node && 'the authority has not named it',
  start: ({ cluster: { nodes }, claim, decided }) => {
    if (decided > 0 || isFollowed(claim, nodes)) return false
    const others = nodes.filter(node => node.health.reachable && !node.balanced && node !== claim.node)
    if (others.some(({ role }) => role === 'primary')) return 'it is one of several primaries, and no standby follows it'
    return (
      others.some(({ usable, position }) => usable && Math.floor(position.record ?? 0) > claim.timelineId) &&
      'a standby knows a later timeline'
    )
  },
  decision: ({ cluster: { nodes }, claim, decided, previous }) => {
    const newest = Math.max(decided, ...nodes.filter(node => follows(node, claim)).map(node => node.position.decided))
    return (newest === 0 || newest < previous!.decided) && 'no newer decision names it'
  },
  followed: ({ cluster, claim }) => !isFollowed(claim, cluster.nodes) && 'no standby follows it',
  failover: ({ claim, previous }) => {
    const { node, timelineId, restartedAt } = previous!
    if (claim.isStray) return 'it is a stray'
    if (claim.timelineId < Math.floor(timelineId)) return `its timeline is older than that of ${node.id}`
    return node.health.reachable && restartedAt <= (claim.standbyUntil ?? claim.since) && `${node.id} answers`
  },
  restart: () => 'that rule only keeps a primary',
  incumbent: () => 'that rule only keeps a primary',
}

/** Checks that the precondition of the named rule holds, whenever a router chooses another primary. */
export function watchPrimary(cluster: Cluster, broken: (how: string) => void): void {
  let previous: Claim | undefined
  const look = () => {
    const { choice, appointed, isIncomplete } = cluster
    if (isIncomplete || choice.action === 'keep' || choice.action === 'refuse') return
    const { claim, decided } = choice
    // The first choice must meet the conditions of a start, even if another rule has confirmed it since.
    const inferred = previous === undefined && choice.rule !== 'operator' ? 'start' : choice.rule
    const rule = appointed === undefined ? inferred : 'authority'
    const isChecked = claim.node !== previous?.node || rule === 'authority'
    const objection = isChecked && OBJECTIONS[rule]({ cluster, claim, decided, previous })
    if (objection) broken(`${claim.node.id} was chosen by the rule '${rule}', but ${objection}`)
    if (choice.action === 'use') previous = claim
  }
  look()
  cluster.onChange(look)
}

function isFollowed(claim: Claim, nodes: readonly Node[]): boolean {
  return nodes.some(node => follows(node, claim))
}

function follows({ role, position }: Node, claim: Claim): boolean {
  const { executed, timeline } = position
  return role === 'replica' && (executed === undefined ? timeline : executed.source) === claim.timeline
}
