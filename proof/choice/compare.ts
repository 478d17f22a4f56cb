/**
 * Runs the former choice of the primary beside the present one, each with its own state, and compares both after every choice.
 *
 * npm run build:proof && node --import ./.tmp/compiled/proof/choice/compare.js .tmp/compiled/proof/sim/main.js --seeds 3000 --jobs 1
 */
import { writeSync } from 'node:fs'
import type { Claim } from '../../src/core/cluster/claim.js'
import { Succession } from '../../src/core/cluster/succession.js'
import { whyNoPrimary } from '../../src/core/cluster/why-refused.js'
import { Succession as Former } from './succession.js'

const formers = new WeakMap<Succession, Former>()
const counts: Record<string, number> = {}
let [compared, differences, reworded] = [0, 0, 0]
let isDeciding = false

function formerOf(present: Succession): Former {
  const former = formers.get(present) ?? new Former()
  formers.set(present, former)
  // The cluster writes these two fields itself.
  for (const { node, stored, keepsEpoch } of present.claims.all) Object.assign(former.claimOf(node) ?? {}, { stored, keepsEpoch })
  return former
}

function same(former: unknown[], present: unknown[]): void {
  if (former.join('|') !== present.join('|') && ++differences <= 20) writeSync(1, `former: ${former}\npresent: ${present}\n`)
}

const show = (claim: Claim | undefined) =>
  claim && `${claim.node.id} ${claim.epoch} ${claim.decided} ${claim.isStray} ${claim.isToOutbid}`

const { prototype } = Succession
for (const name of ['claim', 'claimWithGtids', 'withdraw', 'leave', 'resume', 'appoint', 'answered'] as const) {
  const original = prototype[name]
  prototype[name] = function (this: Succession, ...args: unknown[]) {
    const former = formerOf(this)
    if (!isDeciding) Reflect.apply(former[name === 'claimWithGtids' ? 'claimUnnumbered' : name], former, [...args, this.nodes])
    Reflect.apply(original, this, args)
  }
}

const { decide, takeStrays } = prototype
prototype.takeStrays = function (this: Succession) {
  const strays = takeStrays.call(this)
  const names = (all: typeof strays) => all.map(({ stray, primary }) => `${stray.node.id} ${primary.id}`)
  same(names(formers.get(this)!.takeStrays()), names(strays))
  return strays
}
prototype.decide = function (this: Succession) {
  const former = formerOf(this)
  const was = former.decide(this.nodes)
  isDeciding = true
  const choice = decide.call(this)
  isDeciding = false
  compared++
  const key = `${choice.rule}/${choice.action}`
  counts[key] = (counts[key] ?? 0) + 1
  let text = choice.action === 'refuse' ? whyNoPrimary(choice.refusal) : undefined
  if (choice.action === 'refuse' && choice.refusal.kind === 'outdated' && choice.refusal.newer) {
    reworded++
    text = whyNoPrimary({ ...choice.refusal, newer: undefined })
  }
  const next = choice.action === 'renumber' ? choice : undefined
  same(
    [
      typeof was === 'object' ? show(was) : was,
      show(former.toRenumber?.claim),
      former.toRenumber?.epoch,
      show(former.held),
      former.appointed?.id,
      former.isOpen,
      this.nodes.map(node => show(former.claimOf(node))),
    ],
    [
      choice.action === 'use' ? show(choice.claim) : text,
      show(next?.claim),
      next?.epoch,
      show(this.held),
      this.appointed?.node.id,
      this.isOpen,
      this.nodes.map(node => show(this.claims.of(node))),
    ],
  )
  return choice
}

const report = () =>
  writeSync(
    1,
    `${JSON.stringify(counts)}\n${compared} choices compared, ${differences} differences, ${reworded} refusals reworded\n`,
  )
process.on('exit', () => compared > 0 && report())
