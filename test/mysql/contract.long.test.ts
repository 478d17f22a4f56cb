import { testEngine } from '../../src/testing/index.js'
import { mysqlUnderTest } from '../engines/mysql-under-test.js'
import { ONLY_APPLICABLE } from '../support/applicable.js'
import { describeEachFlavor } from '../support/mysql-flavors.js'

describeEachFlavor('the engine', flavor => testEngine(mysqlUnderTest(flavor), ONLY_APPLICABLE))
