import { openCommandLineTarget } from './command-line-target.js'
import { openConfigurationTarget } from './configuration-target.js'
import { openDifferentialTarget } from './differential/differential-target.js'
import { openEnvironmentsTarget } from './differential/environments-target.js'
import { openLibraryTarget } from './differential/library-target.js'
import { historyTarget } from './history-target.js'
import { httpTarget } from './http-target.js'
import { openNodeTarget } from './node-target.js'
import { openProxyTarget } from './proxy-target.js'
import { openSqlTarget } from './sql/sql-target.js'
import type { TargetSource } from './target.js'
import { tokenTarget } from './token-target.js'
import { wireTarget } from './wire-target.js'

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
