/**
 * Lets a replica take writes after its promotion, although its URL sets `default_transaction_read_only`.
 *
 * A standby refuses writes without that setting, so it is left out from the start. Turning it off on each new connection would
 * not work behind a pooler, would miss Tidemark's own connections, and would override an operator who makes a server read-only.
 */
import type { AttachOptions } from '../contract/options.ts'
import type { DriverOptions, OrmSettings } from '../contract/orm-engine.ts'

const READ_ONLY = /(?:^|\s+)(?:-c\s*|--)default[_-]transaction[_-]read[_-]only=\S*/gi

/** Replaces each replica's setting by the primary's, which usually has none. */
export function withPromotableReplicas(settings: OrmSettings, { replicas: entries }: AttachOptions): OrmSettings {
  const ofPrimary = textOf(settings.primary).match(READ_ONLY) ?? []

  const promotable = (replica: DriverOptions, index: number) => {
    // A reader endpoint never becomes the primary, but may lead to it.
    const isBalanced = Array.isArray(entries) && entries[index]?.balanced === true
    const others = textOf(replica).replace(READ_ONLY, '')
    if (isBalanced || others === textOf(replica)) return replica

    return { ...replica, options: [others, ...ofPrimary].join(' ').trim() }
  }
  return { ...settings, replicas: settings.replicas.map(promotable) }
}

function textOf({ options }: DriverOptions): string {
  return String(options ?? '')
}
