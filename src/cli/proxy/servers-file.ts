import { ConfigurationError } from '../../core/support/errors.ts'
import { checkTls } from '../../engines/postgres/driver/config/check-tls.ts'
import { requireDriver } from '../../engines/postgres/driver/driver.ts'
import { splitList, splitUrls } from '../../engines/postgres/split-urls.ts'
import { linesOf } from '../../proxy/frontend/users-file.ts'
import { destinationOf, withLibpqModes } from '../../proxy/login/destination.ts'

const BALANCED = /^(?:--)?balanced[\s=:]+/i
const NO_REPLICAS = /^(["']?)(?:--)?no-replicas\1[,;]?$/i
/** Another spelling, a value, or what `echo no-replicas >> FILE` makes of a URL without a line end. */
const NEARLY_NO_REPLICAS = /^\W*no[\W_]*replica|[^/=_-]no-replicas$/i

export interface ServersFile {
  readonly nodes: string[]
  readonly balanced: string[]
  noReplicas?: true
}

/** Splits a list of URLs. `docker --env-file` keeps the quotes that a shell would remove. */
export function urlsIn(text: string): string[] {
  const unquoted = /^(["']).*\1$/s.test(text.trim())
    ? text
        .trim()
        .slice(1, -1)
        .replace(/["']([\s,;]+)["']/g, '$1')
    : text
  return splitList(unquoted)
}

/**
 * Reads a list of servers: one URL on each line, behind the word `balanced` if it leads to several replicas. The line
 * `no-replicas` is the off switch. A comment begins with `#`. The file needs a server, unless the proxy `hasOtherUrls`.
 * Throws {@link ConfigurationError}, which names the line's number and never its text.
 */
export function parseServersFile(bytes: Buffer, fileName: string, hasOtherUrls = false): ServersFile {
  const servers: ServersFile = { nodes: [], balanced: [] }
  for (const [index, line] of linesOf(bytes, fileName).entries()) {
    try {
      const text = line.replace(/^[#;].*|\s+#.*/, '')
      if (NO_REPLICAS.test(text)) servers.noReplicas = true
      else if (NEARLY_NO_REPLICAS.test(text))
        throw new ConfigurationError('expected "no-replicas" alone on its line; without that line, replicas are on')
      else servers[BALANCED.test(text) ? 'balanced' : 'nodes'].push(...urlsIn(text.replace(BALANCED, '')).map(checked))
    } catch (error) {
      throw error instanceof ConfigurationError
        ? new ConfigurationError(`${fileName}, line ${index + 1}: ${error.message}`)
        : error
    }
  }

  if (servers.nodes.length + servers.balanced.length === 0 && !hasOtherUrls)
    throw new ConfigurationError(`${fileName} lists no server`)

  return servers
}

function checked(text: string): string {
  const urls = splitUrls(text).map(withLibpqModes)
  if (/\s|\\n|["”]$/.test(text))
    throw new ConfigurationError('expected a URL, or "balanced" and a URL, and nothing after it; write a space in a URL as %20')
  for (const connectionString of urls) {
    destinationOf(connectionString)
    checkTls({ connectionString }, requireDriver())
  }
  return text
}
