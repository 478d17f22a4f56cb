/** Makes a statement's values independent of the application's objects: see `copy-values.ts`. */
import { copyValues } from '../../sql/pool/queue/copy-values.ts'
import type { Driver } from './driver.ts'
import type { QueryClass, Wire } from './driver-query.ts'

type Serialize = (value: unknown) => unknown

/** The application's pool may come from another copy of pg, with other defaults. */
export function queryClassOfPool(pool: object | undefined, driver: Driver): QueryClass {
  return ((pool as { Client?: { Query?: unknown } } | undefined)?.Client?.Query ?? driver.Query) as QueryClass
}

/** Copies each value, or has the driver serialize it if it cannot be copied. `Query` is of the driver that will send them. */
export function fixedValues(values: readonly unknown[], Query: QueryClass): unknown[] {
  let serialize: Serialize | undefined
  return values.map(value =>
    copyValues(value, shared => {
      serialize ??= serializerOf(Query)
      try {
        return copyValues(serialize(shared))
      } catch (error) {
        // The driver reports the error when it is the statement's turn.
        return {
          toPostgres() {
            throw error
          },
        }
      }
    }),
  )
}

/**
 * The driver's `prepareValue`. A pool shows only the classes of its copy of pg, but a query passes that function to `bind`.
 * If that changes in the driver, values stay as they are.
 */
function serializerOf(Query: QueryClass): Serialize {
  let found: Serialize = value => value
  const skip = () => {}
  const bind = ({ valueMapper = found }: { valueMapper?: Serialize }) => (found = valueMapper)
  const wire = { stream: {}, parsedStatements: {}, submittedNamedStatements: {}, bind }
  try {
    new Query('SELECT $1', [null], skip).submit({
      ...wire,
      parse: skip,
      describe: skip,
      execute: skip,
      sync: skip,
    } as unknown as Wire)
  } catch {}

  return found
}
