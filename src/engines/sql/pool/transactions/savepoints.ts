/** Follows the savepoints of one transaction by their names, to tell which of its writes a ROLLBACK TO has undone. */

/** Some ORMs never release a savepoint. Beyond this number, the oldest are forgotten. */
const MAX_SAVEPOINTS = 1_000
const COMMENTS = /\/\*.*?\*\//g
/** The name is the last word, with or without quotes. */
const COMMAND = /^(savepoint|release|rollback)\b.*?([^\s"`]+)["`]?$/s

export interface SavepointCommand {
  /** `savepoint`, `release` or `rollback`. */
  readonly verb: string
  readonly name: string
}

/** Takes a text without values, of the kind `session`. `undefined`: it has some statement that is not about a savepoint. */
export function savepointCommandsIn(text: string): SavepointCommand[] | undefined {
  const commands: SavepointCommand[] = []

  for (const part of text.replace(COMMENTS, ' ').toLowerCase().split(';')) {
    if (part.trim() === '') continue
    const match = COMMAND.exec(part.trim())
    if (match === null) return undefined
    commands.push({ verb: match[1]!, name: match[2]! })
  }
  return commands
}

export class Savepoints {
  readonly #open: { readonly name: string; readonly writes: number }[] = []

  /** Takes a command that has succeeded after this number of writes, and returns how many of the first writes remain. */
  apply({ verb, name }: SavepointCommand, writes: number): number {
    const open = this.#open
    if (verb === 'savepoint') {
      if (open.length === MAX_SAVEPOINTS) open.shift()
      open.push({ name, writes })
      return writes
    }

    const at = open.findLastIndex(each => each.name === name)
    // A forgotten savepoint is older than all others, so any write may have followed it.
    const writesBefore = open[at]?.writes ?? 0
    open.length = verb === 'rollback' ? at + 1 : Math.max(at, 0)
    return verb === 'rollback' ? writesBefore : writes
  }
}
