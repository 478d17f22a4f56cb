import { type Logger, OperatorLog } from '../../core/events/operator-log.ts'

/**
 * Where a dry run's lines go: to the logger's `info`, or to `log`, as NestJS names it. The result is the purpose of a dry run, so
 * without a logger it goes to the standard error, as Node's warnings do. The same holds for `console`, whose `info` writes to the
 * standard output, which may be the program's data. A logger with only `warn` has asked for problems alone.
 */
export function dryRunLogOf(name: string | undefined, logger: Logger | undefined): Pick<OperatorLog, 'info'> {
  const method: unknown = logger && (logger.info ?? Reflect.get(logger, 'log'))
  const usesStandardError = logger === undefined || method === console.info || method === console.log

  const toLogger = (line: string) => (typeof method === 'function' ? method.call(logger, line) : undefined)
  const print = usesStandardError ? (line: string) => console.error(line) : toLogger
  return new OperatorLog(name, { info: print, warn: print })
}
