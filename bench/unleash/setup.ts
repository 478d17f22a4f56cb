/** What `unleash` and `unleash-cost` share: their options, and the builds that they compare. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { machine, postgresOf } from '../machine.mjs'
import type { DeploymentOptions } from './deployment.ts'
import { type Build, installBuild, installUnleash, packCheckout, UNLEASH_VERSION } from './install.ts'
import { type Mode, UNCHECKED } from './modes.ts'
import type { Servers } from './servers.ts'

export interface Options {
  readonly quick: boolean
  readonly rounds?: number | undefined
  readonly rate?: number | undefined
  readonly only?: readonly string[] | undefined
  readonly baseline?: string | undefined
  readonly keep?: string | undefined
  readonly dryRun?: boolean | undefined
  readonly progress: (text: string) => void
}

export interface Report {
  readonly result: object
  readonly table: string
}

export type Variant = DeploymentOptions

/** Installs Unleash, this checkout, and the build given with `--baseline`. */
export function installBuilds({ baseline, keep, progress }: Options): { build: Build; other: Build | undefined } {
  // Dying from the signal would skip the cleanup of the child processes and the folder.
  for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(1))

  progress(`installing Unleash ${UNLEASH_VERSION}`)
  const folder = keep === undefined ? temporaryFolder() : resolve(keep, 'tidemark-unleash')
  installUnleash(folder)
  const build = installBuild(join(folder, 'checkout'), packCheckout(folder))
  const other = baseline === undefined ? undefined : installBuild(join(folder, 'baseline'), baseline)
  return { build, other }
}

function temporaryFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), 'tidemark-unleash-'))
  process.once('exit', () => rmSync(folder, { recursive: true, force: true }))
  return folder
}

/** The two builds of a mode follow each other, so that the machine's speed changes little between them. */
export function variantsOf(modes: readonly Mode[], build: Build, other?: Build): Variant[] {
  return modes.flatMap((mode): Variant[] => {
    const current = { mode, build }
    if (other === undefined || mode === UNCHECKED) return [current]
    if (mode.startsWith('two pools') && !other.hasTwoPools) return [current]
    return [current, { mode, build: other, baseline: other.version }]
  })
}

export async function machineOf({ cluster }: Servers): Promise<{ readonly cores: number; readonly node: string }> {
  return machine(await postgresOf(cluster))
}
