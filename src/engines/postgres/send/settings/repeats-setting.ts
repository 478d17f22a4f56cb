import type { Cluster } from '../../../../core/cluster/cluster.ts'
import { ConnectionView } from '../../server/settings/connection-view.ts'

const ONE_SET = /^\s*set\s+(?:session\s+)?(?:time\s+zone\s+|(\w+)(?:\s*=\s*|\s+to\s+))(?:'([^'\\]*)'|(\w+))[\s;]*$/i

/**
 * Whether the text only sets what the application's connections to the primary have anyway, as `SET TIME ZONE 'UTC'` often
 * does. Their reset then loses nothing. False until one of them has been opened, because its hooks may change the value.
 * Also false if there is a read pool, which may have sent the text, and has hooks and options of its own.
 */
export function repeatsSetting(text: string, { primary, differing }: Cluster): boolean {
  const match = ONE_SET.exec(text)
  const view = primary?.views.application
  if (match === null || differing.hasReadPool || !(view instanceof ConnectionView)) return false

  const [, name = 'timezone', quoted, word = ''] = match
  return view.hasSetting(name.toLowerCase(), quoted ?? word)
}
