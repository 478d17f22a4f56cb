/** Mutants of positions, fences, and Tidemark's picture of the cluster. */
import type { Mutant } from './mutant.ts'

export const POSITION_MUTANTS: readonly Mutant[] = [
  {
    name: 'position-kept-across-incarnations',
    breaks: 'the position that a node had in an earlier life still counts, for the monitor and for new connections',
    edits: [
      {
        file: 'src/core/cluster/cluster.ts',
        find: 'const isSameIncarnation = before.incarnation === seen.incarnation && node.role === seen.role',
        replace: 'const isSameIncarnation = node.role === seen.role',
      },
    ],
    focus: { faults: ['rebuild'] },
  },
  {
    name: 'fence-not-judged-again',
    breaks: 'after a read has got its connection, the fence is not checked again',
    edits: [
      {
        file: 'src/core/read/still-serves.ts',
        find: 'return opens(fence, node)',
        replace: 'return true',
      },
    ],
    focus: { faults: ['rebuild'] },
  },
  {
    name: 'positions-compared-across-timelines',
    breaks: 'offsets of different timelines are compared as numbers',
    edits: [
      {
        file: 'src/core/node/node-position.ts',
        find: 'return this.timeline === timeline && ',
        replace: 'return ',
      },
    ],
    focus: { faults: ['split'] },
  },
  {
    name: 'every-older-position-preserved',
    breaks: 'a position after the switch point of its history counts as part of the current history',
    edits: [
      { file: 'src/core/position/failover-verdict.ts', find: 'if (offset <= ancestor.includedUpTo)', replace: 'if (true)' },
    ],
  },
  {
    name: 'null-is-caught-up',
    breaks: 'a node without a known position counts as caught up',
    edits: [
      {
        file: 'src/core/node/node-position.ts',
        find: 'return this.timeline === timeline && ',
        replace: 'return this.timeline === undefined || this.timeline === timeline && ',
      },
    ],
  },
  {
    name: 'unknown-timeline-guessed',
    breaks: 'a node with an unknown history counts as a member of the current history',
    edits: [
      {
        file: 'src/core/cluster/cluster.ts',
        find: 'const timeline = seen.epoch === undefined ? undefined',
        replace: 'const timeline = seen.epoch === undefined ? this.timeline',
      },
    ],
    focus: { nodes: 4, faults: ['failover'] },
  },
  {
    name: 'later-history-not-heard-of',
    breaks: 'a router does not look for the new primary when it gets a token of a later history',
    edits: [
      {
        file: 'src/core/execution/lost-write-detector.ts',
        find: '!hasTimeline(position, each => isLater(each, timeline))',
        replace: 'true',
      },
    ],
    focus: { faults: ['split'] },
  },
  {
    name: 'fence-ignored-on-retry',
    breaks: 'a rerouted read goes to any healthy replica, without a fence',
    edits: [
      {
        file: 'src/core/walk/router.ts',
        find: 'cluster: this.cluster,\n      fence: request.fence,',
        replace:
          "cluster: Object.assign(this.cluster, { moved: walk?.excluded !== undefined }),\n      fence: walk?.excluded !== undefined ? { kind: 'none' } : request.fence,",
      },
      {
        file: 'src/core/read/still-serves.ts',
        find: 'return opens(fence, node)',
        replace: 'return cluster.moved || opens(fence, node)',
      },
    ],
  },
  {
    name: 'stale-without-being-asked',
    breaks: 'if no replica has caught up, a stale one serves and claims the guarantee',
    edits: [
      {
        file: 'src/core/routing/pick-replica.ts',
        find: 'if (!node.balanced && !opens(fence, node))',
        replace: 'if (turn % 8 > 0 && !node.balanced && !opens(fence, node))',
      },
      {
        file: 'src/core/read/still-serves.ts',
        find: 'return opens(fence, node)',
        replace: "return opens(fence, node) || node.role === 'replica';",
      },
    ],
  },
  {
    name: 'degraded-without-being-asked',
    breaks: 'the default strategy ends in a stale read',
    edits: [
      {
        file: 'src/database/presets.ts',
        find: 'fastest: { ladder: DEFAULT_LADDER }',
        replace:
          "fastest: { ladder: [replica(), { name: 'stale', fenced: false, step: ({ cluster }) => cluster.nodes.find(node => node.usable && node.role === 'replica') }, ...DEFAULT_LADDER] }",
      },
    ],
  },
  {
    name: 'unpinned-after-one-replica',
    breaks: 'a pin ends when one replica has caught up, not when all have',
    edits: [
      {
        file: 'src/modes/strategies/sticky.ts',
        find: '(near.length > 0 ? near : replicas).every(',
        replace: '(near.length > 0 ? near : replicas).some(',
      },
    ],
  },
  {
    name: 'quorum-over-changed-membership',
    breaks: 'quorums always count the nodes of the start, even after servers have joined or left',
    edits: [
      {
        file: 'src/modes/quorum/quorum.ts',
        find: 'return having.length >= sizeOf(cluster.nodes.length)',
        replace: 'return having.length >= sizeOf((cluster.first ??= cluster.nodes.length))',
      },
      {
        file: 'src/modes/quorum/quorum.ts',
        find: 'const nodeCount = cluster.nodes.length\n      const readSize',
        replace: 'const nodeCount = (cluster.first ??= cluster.nodes.length)\n      const readSize',
      },
    ],
    focus: { world: { quorums: true }, nodes: 3, faults: ['join'] },
  },
  {
    name: 'quorum-not-the-freshest',
    breaks: 'a quorum reads from the first node that answers, not from the freshest',
    edits: [
      {
        file: 'src/modes/quorum/gather.ts',
        find: 'answer.position.compare(best.position)',
        replace: "'before'",
      },
    ],
    focus: { world: { quorums: true } },
  },
  {
    name: 'quorum-assumes-the-timeline',
    breaks: 'a standby without a WAL receiver counts on the timeline where it was last seen',
    edits: [{ file: 'src/modes/quorum/quorum-position.ts', find: 'newest !== followed', replace: 'false' }],
    focus: { faults: ['unseen-failover'] },
  },
  {
    name: 'quorum-ignores-other-sources',
    breaks: 'a quorum compares only the GTIDs of the primary that this process knows',
    edits: [
      {
        file: 'src/modes/quorum/quorum-position.ts',
        find: 'cluster.numbering!.appliedFromOthers(seen.executed)',
        replace: 'Position.zero',
      },
    ],
    focus: { numbered: true, faults: ['unseen-failover'] },
  },
  {
    name: 'quorum-write-one-short',
    breaks: 'a write is acknowledged by a quorum that is one node short',
    edits: [
      {
        file: 'src/modes/quorum/quorum.ts',
        find: 'return having.length >= sizeOf(cluster.nodes.length)',
        replace: 'return having.length >= sizeOf(cluster.nodes.length) - 1',
      },
    ],
    focus: { world: { quorums: true } },
  },
]
