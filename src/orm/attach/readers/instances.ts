/** Lists the instances of an ORM that one call of `attach()` takes over: its first argument, and the option `readers`. */
import { ConfigurationError } from '../../../core/support/errors.ts'
import type { AttachOptions } from '../contract/options.ts'

export const WRITER = 'the writer'

const NO_LIST = 'attach(): readers must be an array of instances of the ORM, such as readers: [reader]'
const NO_ENTRY = 'is not set. Without a replica, pass an empty list, as in readers: reader ? [reader] : []'

/** What an adapter knows of an instance once it has checked it. */
export interface Checked {
  /** The same for two objects that use one pool. */
  readonly key: object
  readonly engine: 'postgres' | 'mysql'
}

export interface Named {
  /** For messages: {@link WRITER}, or the reader's place in the option. */
  readonly name: string
}

/**
 * Returns the writer, and then each reader that is neither the writer nor listed earlier. `check` gets the words that say where
 * the application has passed the instance. Throws {@link ConfigurationError}.
 */
export function instancesOf<T extends Checked>(
  orm: unknown,
  options: AttachOptions | undefined,
  check: (orm: unknown, place: string) => T,
): (T & Named)[] {
  const writer = { ...check(orm, 'as its first argument'), name: WRITER }
  const { readers = [] } = options ?? {}
  if (!Array.isArray(readers)) throw new ConfigurationError(NO_LIST)

  const instances = [writer]
  for (const [index, given] of readers.entries()) {
    const name = `readers[${index}]`
    if (given === undefined || given === null) throw new ConfigurationError(`attach(): ${name} ${NO_ENTRY}`)

    const reader = checkReader(name, () => check(given, 'as each of its readers'))
    if (reader.engine !== writer.engine) {
      throw new ConfigurationError(`attach(): ${name} is for ${reader.engine}, but the writer is for ${writer.engine}`)
    }
    if (instances.every(({ key }) => key !== reader.key)) instances.push({ ...reader, name })
  }
  return instances
}

/** Prepares one instance after the other. A refusal says which reader it is about. */
export async function prepareEach<T extends Named, R>(
  instances: readonly T[],
  prepare: (instance: T) => Promise<R>,
): Promise<R[]> {
  const prepared: R[] = []
  for (const instance of instances) {
    prepared.push(await prepare(instance).catch(error => Promise.reject(withName(instance.name, error))))
  }
  return prepared
}

function checkReader<T>(name: string, check: () => T): T {
  try {
    return check()
  } catch (error) {
    throw withName(name, error)
  }
}

function withName(name: string, error: unknown): unknown {
  return name !== WRITER && error instanceof ConfigurationError ? new ConfigurationError(`${name}: ${error.message}`) : error
}
