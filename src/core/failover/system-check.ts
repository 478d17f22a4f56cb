/**
 * The system identifier check: decides which database system a cluster replicates, and which servers belong to it.
 *
 * **The danger.** A server that is listed by mistake, such as a logical subscriber, takes writes and may answer before the
 * primary does. If the first answer decided, that server would get all writes.
 *
 * **The rule.** The configured primary gives the system identifier, whenever its first answer comes. But a process must
 * also start while that server is down. So until then the first other answer counts. The exception is a server that takes
 * writes and was never promoted: it cannot be the configured primary's successor.
 *
 * Without a configured primary, the servers' answers decide until each has given one (`likely-system.ts`).
 *
 * **A blue/green switch** puts a new system behind the same addresses. Tidemark follows when the configured primary and
 * every other node that answers name that system: a restarted process would choose it, too. One wrong address never
 * suffices while the old system answers at another. After a failover, the primary in use must name the new system as well.
 * Otherwise an empty server, installed at the old primary's address, would take over while the real primary restarts.
 *
 * **A switch is provisional if some nodes do not answer.** While the replicas are down, a primary that has lost its volume
 * looks like one after `pg_upgrade`. To refuse both would fail every write until the upgraded replicas are rebuilt. So
 * Tidemark switches, and the first of these events decides:
 *
 * - A standby names the new system. The switch is final.
 * - A silent node returns with the former system. Tidemark switches back, and stays there even if that node fails again.
 */

import type { Node, NodeProblem } from '../node/node.ts'
import type { Observation } from '../position/timeline.ts'
import { SILENT_AFTER } from './choose-primary.ts'
import { FIRST_TIMELINE_ID } from './claim.ts'
import { likelySystem } from './likely-system.ts'

/** What {@link SystemCheck} needs to know of its cluster. */
export interface Members {
  readonly nodes: readonly Node[]
  readonly primary: Node | undefined
  readonly appointed: Node | undefined
}

export class SystemCheck {
  /** The system identifier. `undefined`: no answer has counted yet. */
  system: string | undefined
  /** Why there is no `system`, although servers have answered. */
  dispute: string | undefined
  readonly #members: Members
  /** Without a configured primary: the nodes of the first configuration, until their answers have settled the system for good. */
  #electors: readonly Node[] | undefined
  #hasConfiguredAnswered = false
  readonly #answers = new WeakMap<Node, Observation>()
  #provisional: { readonly former: string; readonly silent: readonly Node[] } | undefined
  /** For each node whose answer has undone a switch: the system identifier that was rejected. */
  readonly #objections = new WeakMap<Node, string | undefined>()

  constructor(members: Members) {
    this.#members = members
    if (!members.nodes.some(({ definesCluster }) => definesCluster)) this.#electors = [...members.nodes]
  }

  /** The system before a switch that may still be taken back. */
  get former(): string | undefined {
    return this.#provisional?.former
  }

  /** Takes in a node's answer. Returns true if the answer replaces the system that was assumed until now. */
  learn(node: Node, seen: Observation): boolean {
    const { primary, appointed } = this.#members
    const assumed = this.system
    // Only some answers tell of subscriptions.
    const lacksSubscriptions = this.#electors !== undefined && seen.isSubscriber === undefined
    this.#answers.set(node, lacksSubscriptions ? { ...seen, isSubscriber: this.#answers.get(node)?.isSubscriber } : seen)
    const isDefining = node.definesCluster && !this.#hasConfiguredAnswered
    this.#hasConfiguredAnswered ||= isDefining
    if (isRefusingReplica(seen) || this.#awaitedPrimary(node, seen) !== undefined) return false
    if (seen.role === 'replica' && seen.system === assumed) this.#provisional = undefined
    // A primary that begins to refuse position queries no longer reports its system identifier. It is still the primary.
    const decides = (isDefining && appointed === undefined) || (node === primary && seen.refusal !== undefined)
    if ((assumed === undefined && this.dispute === undefined) || decides) this.system = seen.system
    return assumed !== undefined && assumed !== this.system
  }

  /**
   * Without a configured primary, replaces the system of the first answer by the one that all answers speak for, or by none. Returns
   * the last answers if it does. `inUse`: the last primary. `undefined`: the system stays.
   */
  settle(inUse: Node | undefined): ReadonlyMap<Node, Observation> | undefined {
    if (this.#electors === undefined) return undefined

    const { nodes, appointed } = this.#members
    const answers = this.#answersOf(nodes)
    const unheard = this.#electors.filter(node => nodes.includes(node) && !answers.has(node))
    const likely = likelySystem({ answers, unheard, appointed, inUse: inUse && this.system })
    if (likely === undefined) return undefined

    const { system, dispute } = likely
    const isChange = system !== this.system || dispute !== this.dispute
    this.system = system
    this.dispute = dispute
    if (system !== undefined && unheard.length === 0 && inUse !== undefined) this.#electors = undefined
    return isChange ? this.#answersOf(nodes.filter(node => node.health.reachable)) : undefined
  }

  #answersOf(nodes: readonly Node[]): ReadonlyMap<Node, Observation> {
    return new Map(nodes.filter(node => this.#answers.has(node)).map(node => [node, this.#answers.get(node)!]))
  }

  /**
   * Changes to a new system if the nodes agree on one, or back to the former one, and returns their last answers. `inUse`: the
   * last primary. `undefined`: the system stays.
   */
  followSwitch(inUse: Node | undefined): ReadonlyMap<Node, Observation> | undefined {
    return this.#switchBack() ?? this.#switchToNew(inUse)
  }

  #switchBack(): ReadonlyMap<Node, Observation> | undefined {
    if (this.#provisional === undefined) return undefined
    const { former, silent } = this.#provisional
    const answers = this.#answersOf(this.#members.nodes.filter(node => node.health.reachable))
    const witness = silent.find(node => answers.get(node)?.system === former)
    if (witness === undefined) return undefined
    this.#objections.set(witness, this.system)
    this.#provisional = undefined
    this.system = former
    return answers
  }

  #switchToNew(inUse: Node | undefined): ReadonlyMap<Node, Observation> | undefined {
    const { nodes } = this.#members
    const leader = nodes.find(({ definesCluster }) => definesCluster) ?? inUse
    const next = leader && this.#answers.get(leader)
    if (next === undefined || next.system === this.system || isRefusingReplica(next)) return undefined

    const answers = new Map<Node, Observation>()
    for (const node of nodes) {
      const seen = node.health.reachable ? this.#answers.get(node) : undefined
      const abstains = seen === undefined ? node.health.unanswered >= SILENT_AFTER : isRefusingReplica(seen)
      if (seen?.system === next.system) answers.set(node, seen)
      else if (!abstains || node === leader || node === inUse || this.#objections.get(node) === next.system) return undefined
    }

    // A server without a volume is a new system after each of its starts.
    const former = this.former ?? this.system
    const silent = nodes.filter(node => !node.health.reachable)
    this.#provisional = former === undefined || former === next.system || silent.length === 0 ? undefined : { former, silent }
    this.system = next.system
    return answers
  }

  /** Why the server that gave this answer must not be used. `undefined`: it belongs to the cluster. */
  problemOf(node: Node, seen: Observation): NodeProblem | undefined {
    if (isRefusingReplica(seen)) return { reason: `refuses position queries (${seen.refusal})` }
    const awaited = this.#awaitedPrimary(node, seen)
    if (awaited !== undefined) {
      return {
        reason: `accepts writes but was never promoted, so it cannot replace the configured primary ${awaited.id}, which has not responded yet. If it is the primary, configure it as the primary`,
      }
    }

    const { system } = seen
    if (system === this.system) return undefined
    if (this.dispute !== undefined) return { reason: `is not used: ${this.dispute}` }
    if (this.#members.primary?.health.refusal !== undefined)
      return { reason: 'cannot be compared with a primary that reports no positions' }

    return {
      reason: `belongs to another system (${system}) than the rest of the cluster (${this.system}): it is not a replica of this primary. Check its address. After a major upgrade, every address must lead to the new system`,
    }
  }

  /** The configured primary, if this answer counts for nothing until that server has answered. */
  #awaitedPrimary(node: Node, { role, epoch, executed, decided = node.position.decided }: Observation): Node | undefined {
    const { nodes, appointed } = this.#members
    const isChosen = node === appointed || decided > 0
    if (this.#hasConfiguredAnswered || role !== 'primary' || (epoch ?? FIRST_TIMELINE_ID) > FIRST_TIMELINE_ID || isChosen)
      return undefined
    // A server with commits of another one has been a replica.
    if (executed !== undefined && [...executed.highest.keys()].some(uuid => !executed.own.includes(uuid))) return undefined
    return nodes.find(({ definesCluster }) => definesCluster)
  }
}

/** Whether a replica refuses position queries. Then nothing proves that it has any write, or follows this primary at all. */
function isRefusingReplica({ role, refusal }: Observation): boolean {
  return role === 'replica' && refusal !== undefined
}
