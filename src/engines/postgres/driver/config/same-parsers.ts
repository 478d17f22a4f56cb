/** Compares the option `types` of two servers. Otherwise one row would read differently, by the server that happens to answer. */
import type pg from 'pg'
import type { Driver } from '../driver.ts'

/** Every built-in type has a lower OID. */
const FIRST_USER_OID = 16_384

/** The option's parser for one type, as its source. Two pools are often built by the same code, which makes each its own functions. */
function sourceOf(types: pg.CustomTypesConfig, oid: number): string {
  try {
    return String(types.getTypeParser(oid, 'text'))
  } catch {
    return ''
  }
}

/** The OID of a type that the two parse differently. `undefined`: none was found. */
export function differingType(one: pg.ClientConfig, other: pg.ClientConfig, driver: Driver): number | undefined {
  const [own, theirs] = [one.types ?? driver.types, other.types ?? driver.types]
  if (own === theirs) return undefined

  // `pg.TypeOverrides` also lists its parsers for enums and the types of extensions.
  const listed = [own, theirs].flatMap(types => Object.keys(Reflect.get(types, 'text') ?? {}).map(Number))
  const oids = [...Array(FIRST_USER_OID).keys(), ...listed]
  return oids.find(oid => sourceOf(own, oid) !== sourceOf(theirs, oid))
}
