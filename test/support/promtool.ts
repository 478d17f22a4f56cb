import { spawnSync } from 'node:child_process'

/** Why the tests of the alert rules are skipped. `undefined`: they run. */
export const promtoolMissing =
  spawnSync('promtool', ['--version'], { stdio: 'ignore' }).status === 0
    ? undefined
    : 'skipped: promtool is not installed; npm run setup:servers installs it on Debian'
