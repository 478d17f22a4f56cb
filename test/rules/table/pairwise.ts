/** Each application polls the servers, so the table's cost grows with their number. This thins out those of the ORMs. */
import { MODES, type Mode, type ModeName } from './modes.ts'
import type { PathName } from './paths.ts'
import type { ServerKind } from './servers.ts'

/** A Latin square: any two of ORM, guarantee and kind of server meet once. `undefined` stands for sessions. */
const GUARANTEES: Partial<Record<PathName, Record<ServerKind, Mode['guarantee']>>> = {
  Knex: { PostgreSQL: undefined, PgBouncer: 'commit-wait', MySQL: 'latest' },
  Sequelize: { PostgreSQL: 'commit-wait', PgBouncer: 'latest', MySQL: undefined },
  TypeORM: { PostgreSQL: 'latest', PgBouncer: undefined, MySQL: 'commit-wait' },
}

/** The paths of the library and the proxy keep all their cells. */
export function isInPairwiseTable({ path, mode }: { path: PathName; mode: ModeName }, servers: ServerKind): boolean {
  const guarantees = GUARANTEES[path]
  return guarantees === undefined || guarantees[servers] === MODES[mode].guarantee
}
