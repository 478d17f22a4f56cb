/** The table of `failures.long.test.ts` on MySQL and MariaDB, which have no regions. */
import { startMysqlCluster } from '../../src/testing/index.js'
import { describeEachFlavor } from '../support/mysql-flavors.js'
import { IN_ONE_CLUSTER, oneCluster } from './deployments.js'
import { testFailures } from './failures.js'

describeEachFlavor('one cluster', flavor => {
  testFailures(IN_ONE_CLUSTER, () => oneCluster(options => startMysqlCluster({ ...options, flavor })))
})
