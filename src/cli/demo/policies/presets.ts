/** Descriptions of Tidemark's presets (ready-made strategies), for the demo's page and for the option `--preset`. */
import { PRESET_NAMES, type PresetName } from '../../../database/presets.ts'
import { UsageError } from '../../errors.ts'

export const DEFAULT_PRESET: PresetName = 'fastest'

/** The pattern that each preset implements, by its name in the README. */
const PATTERNS: Readonly<Record<PresetName, string>> = {
  fastest: 'Consistency tokens',
  'token-fence': 'Consistency tokens',
  'leader-reads': 'Sticky reads',
  quorum: 'Quorums',
  'write-through-cache': 'Session cache',
  'fence-on-write': 'Write policies',
}

/** The pattern with its preset, such as `Sticky reads (leader-reads)`. */
export function presetTitle(preset: PresetName): string {
  return `${PATTERNS[preset]} (${preset})`
}

/** The presets of the page's menu, in the README's order. */
export const PRESET_MENU = Object.keys(PATTERNS) as readonly PresetName[]

export const ABOUT_PRESET: Readonly<Record<PresetName, string>> = {
  'leader-reads': 'After a post, its author reads from the primary until every replica has the post.',
  'token-fence': 'Reads wait up to a second for a replica that has the author’s posts; then the primary serves.',
  quorum: 'A post waits up to a second until a majority of the servers has it, and reads query a majority.',
  'write-through-cache': 'After a post, the author’s profile comes from memory (green), until a replica has the post.',
  'fence-on-write':
    'A post returns when every server has it, or after a second. While a server is down, each post takes a second.',
  fastest: 'A post gives the author a token. A replica serves her once it has reached that position.',
}

export { PRESET_NAMES }

/** `undefined` if no preset has this name. */
export function presetNamed(name: string | null | undefined): PresetName | undefined {
  return PRESET_NAMES.find(known => known === name)
}

/** The value of `--preset`, or the default preset without this option. Throws {@link UsageError} for an unknown preset. */
export function presetOption(value: string | undefined): PresetName {
  const preset = presetNamed(value ?? DEFAULT_PRESET)
  if (preset === undefined) throw new UsageError(`--preset must be one of ${PRESET_NAMES.join(', ')}, not '${value}'`)
  return preset
}
