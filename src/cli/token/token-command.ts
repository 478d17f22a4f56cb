import { isUnsignedMarker, withoutStamp } from '../../modes/sessions/token/cookie-value.ts'
import { TokenRejectedError } from '../../modes/sessions/token/layout.ts'
import { type Command, EXIT, parse } from '../command.ts'
import { UsageError } from '../errors.ts'
import { duration } from '../format.ts'
import { type Paint, printable, type Terminal } from '../terminal.ts'
import { type ExplainedToken, explainToken, type TokenPosition } from './explain-token.ts'

const HELP = `Decodes a token and explains it.

Usage: tidemark token TOKEN [options]

TOKEN can be the value of the Tidemark-Token header or of any tidemark.* cookie.
A token is signed, not encrypted, so you can read it without the secret. If the secret is set in the environment,
the signature is verified too.

Exit codes: 0 success, 1 the text is not a token, or the application would reject the token.

Options:
      --secret-env NAME  The environment variable that holds the secret (default: TIDEMARK_SECRET)
      --user USER        The user or tenant that the token should be bound to
      --json             Print one JSON object
  -h, --help             Show this help`

const MARKER =
  "This is a marker from the Django or Rails middleware. It contains no position. The user's last token is in the cookie tidemark.last-…."

const OPTIONS = {
  'secret-env': { type: 'string' },
  user: { type: 'string' },
  json: { type: 'boolean' },
} as const

export const tokenCommand: Command = {
  name: 'token',
  summary: 'Decode a token and explain it',
  help: HELP,
  async run(args, terminal) {
    const { values, positionals } = parse(args, OPTIONS)
    const [token] = positionals
    if (token === undefined || positionals.length > 1) {
      throw new UsageError(`Expected one token, not ${positionals.length} arguments`)
    }
    const secret = secretFrom(terminal.env, values['secret-env'])
    if (values.user !== undefined && secret === undefined) {
      throw new UsageError('--user is verified with the secret: set the environment variable TIDEMARK_SECRET')
    }
    if (isUnsignedMarker(token)) return explainMarker(token, values.json === true, terminal)
    return run(withoutStamp(token), { secret, user: values.user, json: values.json === true }, terminal)
  },
}

interface TokenOptions {
  readonly secret: string | undefined
  readonly user: string | undefined
  readonly json: boolean
}

function run(token: string, { secret, user, json }: TokenOptions, terminal: Terminal): number {
  let explained: ExplainedToken
  try {
    explained = explainToken(token, { secret, user, now: Date.now() })
  } catch (error) {
    if (!(error instanceof TokenRejectedError)) throw error
    terminal.fail(`This is not a Tidemark token: ${error.message}. Copy the whole value of the cookie or header.`)
    return EXIT.FAILED
  }
  if (json) terminal.print(JSON.stringify(explained, null, 2))
  else terminal.print(...describe(explained, user, terminal.paint))
  return explained.signature === 'refused' ? EXIT.FAILED : EXIT.OK
}

function explainMarker(marker: string, json: boolean, terminal: Terminal): number {
  const explained = { marker, signature: 'not-checked', uncertain: true, writes: [], reads: [] }
  terminal.print(json ? JSON.stringify(explained, null, 2) : MARKER)
  return EXIT.OK
}

function secretFrom(env: NodeJS.ProcessEnv, name: string | undefined): string | undefined {
  const secret = env[name ?? 'TIDEMARK_SECRET'] || undefined
  if (name !== undefined && secret === undefined) {
    throw new UsageError(`--secret-env: the environment has no variable ${name}, or it is empty`)
  }
  return secret
}

function describe(token: ExplainedToken, user: string | undefined, paint: Paint): string[] {
  const facts: [string, string][] = [
    ['Version', String(token.version)],
    ['Key', token.keyId],
    ['Signature', describeSignature(token, paint)],
    ['Issued', `${token.issuedAt} (${age(token.ageMs)})`],
    ['Bound', describeBinding(token, user)],
    ...token.writes.map((position): [string, string] => ['Writes', describePosition(position)]),
    ...token.reads.map((position): [string, string] => ['Reads', describePosition(position)]),
    ['Uncertain', token.uncertain ? paint('yellow', 'yes') : 'no'],
  ]
  return [...facts.map(([name, value]) => `${paint('dim', name.padEnd(10))} ${value}`), '', ...meaning(token)]
}

function describeSignature(token: ExplainedToken, paint: Paint): string {
  if (token.signature === 'valid') return paint('green', 'valid')
  if (token.signature === 'refused') return paint('red', `REFUSED: ${token.message}`)
  return paint('yellow', 'NOT VERIFIED: the environment has no secret, so the token may be forged')
}

function describeBinding({ bound, signature }: ExplainedToken, user: string | undefined): string {
  if (!bound) return 'to nobody: any user may present it'
  if (user === undefined) return 'to one user (use --user to check which one)'
  return signature === 'valid' ? `to ${printable(user)}` : 'to one user'
}

function describePosition({ lineage, system, timeline, lsn, offset }: TokenPosition): string {
  return lsn === undefined ? `${offset} of ${printable(lineage)}` : `${lsn} on timeline ${timeline} of system ${system}`
}

function age(ms: number): string {
  return ms < 0 ? `${duration(-ms)} in the future` : `${duration(ms)} ago`
}

/** How Tidemark treats a request with this token, in sentences. */
function meaning(token: ExplainedToken): string[] {
  if (token.signature === 'refused') return ['Tidemark ignores this token: it serves the request as one without a token.']
  const lines: string[] = []
  const { writes, reads, uncertain } = token
  if (uncertain) {
    lines.push(
      'The holder may have a write with an unknown position. Tidemark therefore queries the position of the primary before the next read.',
    )
  } else if (writes.length === 0) {
    lines.push('The holder has no write that a replica may lack. Any healthy replica may serve its reads.')
  } else if (writes.length === 1) {
    lines.push('A replica that has applied these writes serves the holder’s reads. If there is none, the primary does.')
    if (writes[0]?.lsn !== undefined) {
      lines.push(`Check a replica with: SELECT pg_last_wal_replay_lsn() >= '${writes[0].lsn}';`)
    }
  } else {
    lines.push(
      'The writes belong to several timelines, because of a failover. Tidemark reports a write as possibly lost if the current timeline lacks it.',
    )
  }

  if (reads.length > 0) lines.push('With monotonic reads, the same rule applies to the positions that the holder has read.')
  if (token.bound) lines.push('If another user presents this token, Tidemark ignores it.')
  return lines
}
