import { testEngine } from '../../src/testing/index.ts'
import { mysqlUnderTest } from '../engines/mysql-under-test.ts'
import { ONLY_APPLICABLE } from '../support/applicable.ts'
import { describeEachFlavor } from '../support/mysql-flavors.ts'

describeEachFlavor('the engine', flavor => testEngine(mysqlUnderTest(flavor), ONLY_APPLICABLE))
