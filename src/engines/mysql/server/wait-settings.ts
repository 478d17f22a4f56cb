/**
 * Shows a process's setting of commit wait on the primary, by user-level locks.
 *
 * Without privileges and the Performance Schema, a connection can learn only one thing of others: whether a lock of a known
 * name is held. Locks need no table, and end with their connection. So a setting is a number, and each of its bits is a
 * lock. There are a few slots for different settings. One process with each setting holds a slot, and all others only read.
 */
import type { WaitSetting } from '../../../core/execution/engine.js'
import type { Ask } from './questions.js'

const SLOTS = [0, 1, 2, 3]
/** How many values the fingerprint and the number of servers can have. The bound has the remaining 14 bits. */
const FINGERPRINTS = 2 ** 12
const SERVERS = 2 ** 8
const BITS = Array.from({ length: 34 }, (_, bit) => bit)

/** `taken` is locked first, and `whole` last. */
const lock = (slot: number, part: number | 'taken' | 'whole') => `'tidemark commit wait ${slot}.${part}'`

const READ = `SELECT ${SLOTS.map(
  slot => `IS_USED_LOCK(${lock(slot, 'taken')}) = CONNECTION_ID() AS own${slot},
    IF(IS_FREE_LOCK(${lock(slot, 'whole')}), NULL, ${BITS.map(bit => `(1 - IS_FREE_LOCK(${lock(slot, bit)})) * ${2 ** bit}`).join(' + ')}) AS code${slot}`,
).join(', ')}`

interface Slot {
  readonly slot: number
  readonly isOwn: boolean
  readonly code: number | undefined
}

/** The settings that processes show on this server. */
export async function shownSettings(ask: Ask): Promise<WaitSetting[]> {
  return settingsOf(await slotsOf(ask))
}

/** Shows `own` for as long as this connection lasts, unless another one shows the same. Resolves to the others' settings. */
export async function shareSetting(ask: Ask, own: WaitSetting): Promise<WaitSetting[]> {
  const code = (own.boundMs * SERVERS + Math.min(own.servers, SERVERS - 1)) * FINGERPRINTS + own.fingerprint
  const slots = await slotsOf(ask)
  const outdated = slots.find(each => each.isOwn && each.code !== code)
  if (outdated !== undefined) {
    const parts = ['whole', ...BITS, 'taken'] as const
    await ask(`DO ${parts.map(part => `RELEASE_LOCK(${lock(outdated.slot, part)})`).join(', ')}`)
  }
  if (!slots.some(each => each.code === code)) await take(ask, code)
  return settingsOf(slots.filter(({ isOwn }) => !isOwn))
}

async function take(ask: Ask, code: number): Promise<void> {
  for (const slot of SLOTS) {
    const [row] = await ask(`SELECT GET_LOCK(${lock(slot, 'taken')}, 0) AS taken`)
    if (Number(row?.taken) !== 1) continue
    const parts = [...BITS.filter(bit => Math.floor(code / 2 ** bit) % 2 === 1), 'whole'] as const
    await ask(`DO ${parts.map(part => `GET_LOCK(${lock(slot, part)}, 0)`).join(', ')}`)
    return
  }
}

/** The locks of a slot may change while they are read. So a number counts only if it is read twice. */
async function slotsOf(ask: Ask): Promise<Slot[]> {
  const [[first], [row]] = [await ask(READ), await ask(READ)]
  return SLOTS.map(slot => {
    const code = row?.[`code${slot}`]
    const isSteady = code != null && code === first?.[`code${slot}`]
    return { slot, isOwn: Number(row?.[`own${slot}`]) === 1, code: isSteady ? Number(code) : undefined }
  })
}

function settingsOf(slots: readonly Slot[]): WaitSetting[] {
  return slots.flatMap(({ code }) => {
    if (code === undefined) return []
    const rest = Math.floor(code / FINGERPRINTS)
    return [{ boundMs: Math.floor(rest / SERVERS), servers: rest % SERVERS, fingerprint: code % FINGERPRINTS }]
  })
}
