import { openCommandLineTarget } from './command-line-target.ts'
import { openConfigurationTarget } from './configuration-target.ts'
import { openDifferentialTarget } from './differential/differential-target.ts'
import { openEnvironmentsTarget } from './differential/environments-target.ts'
import { openLibraryTarget } from './differential/library-target.ts'
import { historyTarget } from './history-target.ts'
import { httpTarget } from './http-target.ts'
import { openNodeTarget } from './node-target.ts'
import { openProxyTarget } from './proxy-target.ts'
import { openSqlTarget } from './sql/sql-target.ts'
import type { TargetSource } from './target.ts'
import { tokenTarget } from './token-target.ts'
import { wireTarget } from './wire-target.ts'

/** All targets. */
export const TARGETS: readonly TargetSource[] = [
  { name: 'tokens', open: async () => tokenTarget() },
  { name: 'http', open: async () => httpTarget() },
  { name: 'node', open: () => openNodeTarget() },
  { name: 'sql', open: () => openSqlTarget() },
  { name: 'histories', open: async () => historyTarget() },
  { name: 'configuration', open: () => openConfigurationTarget() },
  { name: 'command-line', open: () => openCommandLineTarget() },
  { name: 'wire', open: async () => wireTarget() },
  { name: 'proxy', open: () => openProxyTarget() },
  { name: 'differential', open: () => openDifferentialTarget() },
  { name: 'differential-commit-wait', open: () => openDifferentialTarget(true) },
  { name: 'differential-library', open: () => openLibraryTarget() },
  { name: 'differential-environments', open: () => openEnvironmentsTarget() },
]
