/** Builds the programs of `examples/stacks` in three variants, and runs them as processes. */
import { type ChildProcess, fork } from 'node:child_process'
import { once } from 'node:events'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { stripVTControlCharacters } from 'node:util'
import type { InstalledExample } from '../install-example.ts'

/** `sessions` is the example itself. `latest` has none of its glue. `control` lacks one thing that it needs. */
export type Variant = 'sessions' | 'latest' | 'control'

const GLUE = /^.* \/\/ sessions\n/gm
const SOCKET_GLUE = /^.*onSockets\(db.*\n/m

const CONTROLS = {
  prisma: [/^.*\.\$extends.*\n/m, ''],
  trpc: ['{ user })(handler)', '{ user, lateWritesMs: 0 })(handler)'],
  nest: [SOCKET_GLUE, ''],
  // The mistake that the recipe prevents.
  'nest-prisma': ['return this.$extends', 'this.$extends'],
  'nest-typeorm': ['this.photos.findOneBy({ id })', 'db.session().run(() => this.photos.findOneBy({ id }))'],
  websocket: [SOCKET_GLUE, ''],
  // The session of somebody else, who has written nothing.
  listen: ['findPhoto(Number(payload))', 'db.session().run(() => findPhoto(Number(payload)))'],
} as const

export type Program = keyof typeof CONTROLS
export const PROGRAMS = Object.keys(CONTROLS) as Program[]

const sourceOf = (example: InstalledExample, name: string) => join(example.directory, 'src', `${name}.ts`)

export async function glueOf(example: InstalledExample, program: Program): Promise<string[]> {
  return (await readFile(sourceOf(example, program), 'utf8')).match(GLUE) ?? []
}

/** Also checks the types, against the declarations of the built Tidemark. */
export async function build(example: InstalledExample): Promise<void> {
  for (const program of PROGRAMS) {
    const source = await readFile(sourceOf(example, program), 'utf8')
    const [part, by] = CONTROLS[program]
    const control = source.replace(part, by)
    if (control === source) throw new Error(`the control of ${program} changes nothing: ${part} is not in the source`)
    await writeFile(sourceOf(example, `${program}-control`), control)
    await writeFile(sourceOf(example, `${program}-latest`), source.replace(GLUE, ''))
  }
  // Prisma downloads its engine for migrations unless it is given a program. `generate` does not use that engine.
  await example.run('npm', ['run', 'build'], { PRISMA_SCHEMA_ENGINE_BINARY: '/usr/bin/true' })
}

/** Writes the control of a recipe that has been built. */
export async function writeControl(
  example: InstalledExample,
  recipe: string,
  ...changes: readonly (readonly [part: string, by: string])[]
): Promise<void> {
  const path = join(example.directory, 'dist', 'recipes', recipe)
  let source = await readFile(`${path}.js`, 'utf8')
  for (const [part, by] of changes) {
    if (!source.includes(part)) throw new Error(`the control of ${recipe} changes nothing: ${part} is not in the source`)
    source = source.replace(part, by)
  }
  await writeFile(`${path}-control.js`, source)
}

export interface Reads {
  readonly all: number
  readonly onReplicas: number
}

/** One process of a program. */
export class Running {
  readonly #child: ChildProcess
  readonly #closed: Promise<unknown>
  #output = ''
  #isClosed = false
  #onChange: (() => void)[] = []
  url = ''

  constructor(example: InstalledExample, program: Program | `recipes/${string}`, variant: Variant, env: NodeJS.ProcessEnv) {
    const file = join(example.directory, 'dist', variant === 'sessions' ? `${program}.js` : `${program}-${variant}.js`)
    const guarantee = variant === 'latest' ? { GUARANTEE: 'latest' } : { TIDEMARK_SECRET: 'a secret of the tests of the stacks' }
    this.#child = fork(file, {
      execArgv: ['--import', new URL('probe.mjs', import.meta.url).href],
      env: { ...example.env, ...env, ...guarantee, PORT: '0' },
      silent: true,
    })
    for (const stream of [this.#child.stdout!, this.#child.stderr!]) {
      stream.setEncoding('utf8').on('data', (text: string) => {
        this.#output += stripVTControlCharacters(text)
        this.#changed()
      })
    }
    this.#closed = once(this.#child, 'close').then(() => {
      this.#isClosed = true
      this.#changed()
    })
  }

  get output(): string {
    return this.#output
  }

  async started(): Promise<void> {
    this.url = await this.printed(/Listening on (\S+)\n/)
  }

  /** Waits until the output matches, and returns the first group. */
  async printed(pattern: RegExp): Promise<string> {
    for (;;) {
      const match = pattern.exec(this.#output)
      if (match !== null) return match[1] ?? match[0]
      if (this.#isClosed) throw new Error(`the program ended before it printed ${pattern}:\n${this.#output}`)
      await new Promise<void>(resolve => this.#onChange.push(resolve))
    }
  }

  /** The reads since the previous call. */
  async takeReads(): Promise<Reads> {
    this.#child.send('reads')
    return (await once(this.#child, 'message'))[0]
  }

  /** Asks the program to shut down. */
  terminate(): void {
    this.#child.kill('SIGTERM')
  }

  async stop(): Promise<void> {
    this.#child.kill('SIGKILL')
    await this.#closed
  }

  #changed(): void {
    for (const resolve of this.#onChange.splice(0)) resolve()
  }
}
