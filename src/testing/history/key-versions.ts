import type { FinalRecord, ReadValue, VersionRecord, WrittenValue } from './record.ts'
import type { Operation } from './version.ts'
import { includes, Version } from './version.ts'
import { quote } from './words.ts'

/**
 * The versions (values) of one key as a tree. Each version is a child of the one that it replaced. Use it in this
 * order: add all records, call `build`, then read.
 */
export class KeyVersions {
  readonly key: string
  readonly root: Version
  /** The key's final version. `undefined` if the recorded history has no final record. */
  final: Version | undefined
  finalRecord: FinalRecord | undefined
  readonly #byValue = new Map<string, Version>()
  #named: Version | undefined

  constructor(key: string) {
    this.key = key
    this.root = new Version(this, null)
  }

  /** The version with this value. Creates it if needed, even for a value that was only read. */
  get(value: string | null): Version {
    if (value === null) return this.root
    // A shortcut: most operations name the same version as the one before.
    if (this.#named?.value === value) return this.#named
    const version = this.#byValue.getOrInsertComputed(value, () => new Version(this, value))
    this.#named = version
    return version
  }

  /** All versions except the root. */
  versions(): Iterable<Version> {
    return this.#byValue.values()
  }

  /** Throws an `Error` if the value has been written before. */
  addWrite(written: WrittenValue, writer: Operation): Version {
    const value = written[1]
    const version = this.get(value)
    if (version.writer !== undefined) {
      const where = version.writer === writer ? 'twice by the same operation' : `before, by operation ${version.writer.record.id}`
      throw new Error(`the value ${quote(value)} of ${quote(this.key)} was written ${where}; values of a key are unique`)
    }
    version.writer = writer
    version.firstSign = Math.min(version.firstSign, writer.start)
    this.#follow(version, written[2])
    return version
  }

  addRead(read: ReadValue, { acknowledged, end }: Operation): Version {
    const version = this.get(read[1])
    // A read of "never written" is no sign of a version.
    if (read[1] !== null && acknowledged && end < version.firstSign) version.firstSign = end
    return version
  }

  /**
   * Adds a record that says: `value` replaced `prev`. Throws an `Error` if `value` already has such a record, or if a write
   * of `value` names another `prev`.
   */
  addDeclaration(declaration: VersionRecord): void {
    const version = this.get(declaration.value)
    if (version.declaration !== undefined) {
      throw new Error(`the version ${quote(version.value)} of ${quote(this.key)} appears twice; expected one record for each`)
    }
    version.declaration = declaration
    this.#follow(version, declaration.prev)
  }

  /** Throws an `Error` if the key already has a final value. */
  addFinal(record: FinalRecord): void {
    if (this.final !== undefined) throw new Error(`${quote(this.key)} has two final values; expected one`)
    this.finalRecord = record
    this.final = this.get(record.value)
  }

  #follow(version: Version, prev: string | null | undefined): void {
    if (prev === undefined) return
    const parent = this.get(prev)
    if (version.parent !== undefined && version.parent !== parent) {
      const name = `the version ${quote(version.value)} of ${quote(this.key)}`
      throw new Error(`${name} replaced ${quote(prev)} here, but ${quote(version.parent.value)} elsewhere`)
    }
    version.parent = parent
  }

  /**
   * Builds the tree, and computes the fields of each version that the rules need. Throws an `Error` if versions replaced each
   * other in a circle.
   */
  build(): void {
    this.#linkChildren()
    const order = this.#inOrder()
    for (const { first, value } of this.versions()) {
      if (first < 0) throw new Error(`the version ${quote(value)} of ${quote(this.key)} descends from itself by its "prev"`)
    }

    // From the leaves to the roots.
    for (let index = order.length - 1; index >= 0; index--) {
      const { parent, last, firstSign } = order[index]!
      if (parent === undefined) continue
      parent.last = Math.max(parent.last, last)
      parent.firstSign = Math.min(parent.firstSign, firstSign)
    }

    // From the roots to the leaves.
    markOutgrown(this.root, Number.POSITIVE_INFINITY)
    for (const version of order) {
      version.outgrown = markOutgrown(version.firstChild, version.outgrown)
      inherit(version)
      if (this.final !== undefined) version.fate = FATES.get(includes(this.final, version))!
    }
  }

  /** Links each version to those that replaced it. Versions that replaced an unknown one become siblings of the root. */
  #linkChildren(): void {
    for (const version of this.versions()) {
      if (version.parent === undefined) {
        version.nextSibling = this.root.nextSibling
        this.root.nextSibling = version
      } else {
        version.nextSibling = version.parent.firstChild
        version.parent.firstChild = version
      }
    }
  }

  /**
   * Numbers the versions in depth-first order, so that a version's descendants directly follow it. Uses a loop, since a
   * recursion could overflow the stack if a key has very many versions.
   */
  #inOrder(): Version[] {
    const order: Version[] = []
    const rest: Version[] = []
    for (let top: Version | undefined = this.root; top !== undefined; top = top.nextSibling) {
      for (let version: Version | undefined = top; version !== undefined; version = rest.pop()) {
        version.top = top
        version.first = order.length
        version.last = order.length
        order.push(version)
        for (let child = version.firstChild; child !== undefined; child = child.nextSibling) rest.push(child)
      }
    }
    return order
  }
}

const FATES = new Map([
  [true, 'kept'],
  [false, 'lost'],
  [undefined, 'unknown'],
] as const)

function inherit(version: Version): void {
  const { parent, writer } = version
  version.newestStart = Math.max(parent?.newestStart ?? Number.NEGATIVE_INFINITY, writer?.start ?? Number.NEGATIVE_INFINITY)
  version.together = parent?.together === true || writer?.writes.some(({ of }) => of !== version.of) === true
}

/**
 * Sets `outgrown` of siblings (versions that replaced the same version). That is the time when the recorded history
 * first shows a version from another branch of the tree. `elsewhere` is that time for all branches that do not begin at
 * these siblings. Returns the earliest time of all branches.
 */
function markOutgrown(first: Version | undefined, elsewhere: number): number {
  let earliest = first
  let second = elsewhere
  for (let version = first?.nextSibling; version !== undefined; version = version.nextSibling) {
    if (version.firstSign < earliest!.firstSign) {
      second = Math.min(second, earliest!.firstSign)
      earliest = version
    } else second = Math.min(second, version.firstSign)
  }

  const all = Math.min(elsewhere, earliest?.firstSign ?? Number.POSITIVE_INFINITY)
  for (let version = first; version !== undefined; version = version.nextSibling) {
    version.outgrown = version === earliest ? second : all
  }

  return all
}
