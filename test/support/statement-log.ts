/** Switches the log of `NODE_DEBUG=tidemark` on in this process, and collects its lines. */
import { statementLog } from '../../src/core/events/statement-log.ts'
import { until } from './until.ts'

const LINE = /^(?<origin>.+?) {2,}(?<server>\S.*?) {2,}\d+\.\d ms {2}(?<notes>.*?) {2,}(?<text>\S.*)$/

export type Line = Readonly<Record<'origin' | 'server' | 'notes' | 'text', string>>

export class CollectedLog {
  readonly printed: string[] = []
  readonly #before = { ...statementLog }

  constructor() {
    statementLog.isOn = true
    statementLog.print = line => void this.printed.push(line)
  }

  get lines(): Line[] {
    return this.printed.map(line => ({ ...LINE.exec(line)?.groups }) as Line)
  }

  /** The only line whose statement has this word. It waits, because a cursor's rows arrive before its line. */
  async lineWith(word: string): Promise<Line> {
    const find = () => this.lines.filter(({ text }) => text.split(/\W/).includes(word))
    await until(() => find().length > 0, `a line has ${word}`)

    const [line, ...others] = find()
    if (line === undefined || others.length > 0) throw new Error(`${others.length + 1} lines have ${word}`)
    return line
  }

  [Symbol.dispose](): void {
    Object.assign(statementLog, this.#before)
  }
}
