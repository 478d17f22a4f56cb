/** The rules for worlds with several regions. */
export const REGION_RULES = Object.freeze({
  'own-writes-everywhere': 'Users see their acknowledged writes in every region, unless a possible loss is reported',
  'builds-on-own-writes': 'A write replaces the last write of its user, wherever that was, or the user is told',
  'never-back': 'With monotonic reads, a user never sees less than before, in any region, unless a loss is reported',
  'told-with-a-cause': 'A possible loss is reported to a user only if something has failed since the last report',
  'regions-agree': 'After all faults, every region has the same rows, unless a region was ahead of a standby that was promoted',
  'everything-ends': 'Every request gets an answer, whatever fails, and a closed process leaves no connection behind',
})

export type RegionRule = keyof typeof REGION_RULES
