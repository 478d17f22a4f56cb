import { afterAll, describe, test } from 'vitest'
import { testEngine } from '../../src/testing/index.js'
import { mysqlUnderTest } from '../engines/mysql-under-test.js'
import { describeEachFlavor } from '../support/mysql-flavors.js'

describeEachFlavor('the engine', flavor => testEngine(mysqlUnderTest(flavor), { describe, test, after: afterAll }))
