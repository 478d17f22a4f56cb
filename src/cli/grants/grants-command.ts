import { authQueryGrantsFor } from '../../engines/postgres/server/grants/auth-query-grants.ts'
import { grantsFor } from '../../engines/postgres/server/grants/grants.ts'
import { tableLogGrantsFor } from '../../engines/postgres/server/grants/table-log-grants.ts'
import { type Command, EXIT, parse } from '../command.ts'
import { UsageError } from '../errors.ts'

const ON_MYSQL = 'On MySQL, run GRANT REPLICATION CLIENT ON *.* TO app instead; on MariaDB, REPLICA MONITOR, BINLOG MONITOR'
const FOR_VIEWS = 'On both, also run GRANT TRIGGER, SHOW VIEW ON your_database.* TO app'

const HELP = `Prints the SQL that grants the privileges Tidemark needs on PostgreSQL, and no other privileges.
${ON_MYSQL}.
${FOR_VIEWS}. Otherwise every write is followed by a connection reset,
and the primary serves all views. For views that call another user's stored functions, also grant SHOW_ROUTINE ON *.*;
on MariaDB, SELECT ON mysql.proc.

Usage: tidemark grants [--tables] [--auth-query] ROLE…
       tidemark grants app | psql -v ON_ERROR_STOP=1 postgres://postgres@db-1/app

ROLE is the role that Tidemark connects as: the application's role, or the user of the option 'monitor'.
Run the SQL on the primary, in each database that the application uses. Standbys get the privileges by replication.
Run it as a superuser, or as an administrator who can create roles and schemas and grant pg_monitor.
It is safe to run again, and a statement that fails changes nothing.
The second statement lets a lagging replica serve the tables that have not changed. It installs pg_walinspect,
which requires a superuser and PostgreSQL 15. Where that is not possible, it only gives a notice.
It also creates the table tidemark_store.mark, which keeps the guarantee while a token store fails.
Schema tools such as drizzle-kit and MikroORM need a filter first. docs/operation/objects.md has the filters,
everything that Tidemark creates, and the SQL that removes it.

Options:
  --tables      Make the second statement fail instead of giving a notice
  --auth-query  Add a statement for the proxy's --auth-query. Requires a superuser.
  -h, --help    Show this help`

export const grantsCommand: Command = {
  name: 'grants',
  summary: 'Print the SQL that grants the privileges Tidemark needs',
  help: HELP,
  async run(args, terminal) {
    const { positionals: roles, values } = parse(args, { tables: { type: 'boolean' }, 'auth-query': { type: 'boolean' } })
    if (roles.length === 0 || roles.includes(''))
      throw new UsageError('Expected the roles that Tidemark connects as, such as app')
    if (roles.some(role => /^\w+:\/\//.test(role)))
      throw new UsageError(`Expected roles, such as app, and no URL. ${ON_MYSQL}. ${FOR_VIEWS}`)
    terminal.print(grantsFor(roles))
    terminal.print(`\n${tableLogGrantsFor(roles, { isOptional: !values.tables })}`)
    if (values['auth-query']) terminal.print(`\n${authQueryGrantsFor(roles)}`)
    return EXIT.OK
  },
}
