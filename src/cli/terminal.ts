import { styleText } from 'node:util'

/** An output stream: `process.stdout`, `process.stderr`, or a test's buffer. */
export interface TextStream {
  readonly isTTY?: boolean
  write(text: string): unknown
  /** Node's streams have this method. It respects `NO_COLOR`. */
  hasColors?(env?: object): boolean
}

export type Style = 'bold' | 'dim' | 'red' | 'green' | 'yellow' | 'cyan'
export type Paint = (style: Style, text: string) => string

export interface TerminalOptions {
  readonly stdout: TextStream
  readonly stderr: TextStream
  readonly env: NodeJS.ProcessEnv
  /** Aborts when the user presses Ctrl-C. */
  readonly signal: AbortSignal
}

/** A command's input and output. Results go to stdout; progress, warnings and errors go to stderr. */
export class Terminal {
  readonly env: NodeJS.ProcessEnv
  readonly signal: AbortSignal
  /** Colours text for stdout if stdout is a terminal. */
  readonly paint: Paint
  /** A command that sets this gets SIGHUP, and is not stopped by it. */
  onHangUp: (() => void) | undefined
  /** Whether stdout is a terminal. Only then can `reprint` clear the screen. */
  readonly interactive: boolean
  readonly #stdout: TextStream
  readonly #stderr: TextStream
  #progressShown = false

  constructor({ stdout, stderr, env, signal }: TerminalOptions) {
    this.env = env
    this.signal = signal
    this.#stdout = stdout
    this.#stderr = stderr
    this.interactive = stdout.isTTY === true
    this.paint = painter(stdout, env)
  }

  print(...lines: readonly string[]): void {
    this.progress('')
    this.#stdout.write(`${lines.join('\n')}\n`)
  }

  /** Clears the screen, then prints. */
  reprint(...lines: readonly string[]): void {
    if (this.interactive) this.#stdout.write('\x1b[H\x1b[2J')
    this.print(...lines)
  }

  warn(message: string): void {
    this.progress('')
    this.#stderr.write(`${painter(this.#stderr, this.env)('yellow', message)}\n`)
  }

  fail(message: string): void {
    this.progress('')
    this.#stderr.write(`${painter(this.#stderr, this.env)('red', message)}\n`)
  }

  /** Shows a line of progress on a terminal. The next call replaces it; an empty message erases it. */
  progress(message: string): void {
    if (this.#stderr.isTTY !== true || (message === '' && !this.#progressShown)) return
    this.#stderr.write(`\r\x1b[K${painter(this.#stderr, this.env)('dim', message)}`)
    this.#progressShown = message !== ''
  }
}

function painter(stream: TextStream, env: NodeJS.ProcessEnv): Paint {
  if (stream.isTTY !== true || stream.hasColors?.(env) === false) return (_, text) => text
  return (style, text) => (text === '' ? text : styleText(style, text, { validateStream: false }))
}

/** Makes untrusted text safe for a terminal: control characters become `\u{…}`. */
export function printable(text: string): string {
  return text.replaceAll(/\p{C}/gu, char => `\\u{${char.codePointAt(0)!.toString(16)}}`)
}
