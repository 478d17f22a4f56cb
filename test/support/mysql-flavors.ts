/** Runs tests on MySQL and on MariaDB, as far as they are installed. */
import { describe } from 'vitest'
import { FLAVORS, type MysqlFlavor } from '../../src/testing/mysql/flavors.ts'
import { locateProgram } from '../../src/testing/mysql/mysql-program.ts'

/** The time limit for a hook that starts a cluster. */
export const MYSQL_START_MS = 200_000

const ALL = ['mysql', 'mariadb'] as const
// Root's servers run as nobody, who must be able to reach the program.
const user = process.geteuid?.() === 0 ? { uid: 65_534, gid: 65_534 } : undefined
const found = await Promise.allSettled(ALL.map(flavor => locateProgram(flavor, user)))

/** The flavors whose server is installed. */
export const installedFlavors: readonly MysqlFlavor[] = ALL.filter((_, index) => found[index]!.status === 'fulfilled')

/** A `describe` for one flavor. Without its server, the tests are skipped, and a line says so. */
export function describeFlavor(flavor: MysqlFlavor, name: string, body: (flavor: MysqlFlavor) => void): void {
  const { title } = FLAVORS[flavor]
  const missing = !installedFlavors.includes(flavor)
  if (missing) console.warn(`Skipped "${name}" on ${title}: it is not installed. Run: npm run setup:servers`)
  describe.skipIf(missing)(`${name}, on ${title}`, () => body(flavor))
}

/** `describeFlavor` for MySQL, then for MariaDB. */
export function describeEachFlavor(name: string, body: (flavor: MysqlFlavor) => void): void {
  for (const flavor of ALL) describeFlavor(flavor, name, body)
}
