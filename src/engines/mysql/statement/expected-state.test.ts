import { expect, test } from 'vitest'
import { Classifier } from './classifier.ts'

const expectedBy = (text: string) => new Classifier().classify(text).statement.expects

test.each([
  ['INSERT INTO lines VALUES (last_insert_id( ), @Price)', ['@price', 'LAST_INSERT_ID()']],
  ['CALL ship(LAST_INSERT_ID(), @result)', ['LAST_INSERT_ID()']],
  ['SELECT FOUND_ROWS(), ROW_COUNT(), @@identity', ['FOUND_ROWS()', 'ROW_COUNT()', '@@identity']],
  ['SELECT PREVIOUS VALUE FOR numbers', ['LASTVAL()']],
  ["DO RELEASE_LOCK('job')", ['RELEASE_LOCK()']],
  ['show warnings', ['SHOW WARNINGS']],
  ['GET DIAGNOSTICS @n = NUMBER', ['GET DIAGNOSTICS']],
])('%s expects %j', (text, names) => {
  expect(expectedBy(text)).toEqual(names)
})

test.each([
  'UPDATE counters SET n = LAST_INSERT_ID(n + 1)',
  'INSERT INTO orders VALUES (); SELECT LAST_INSERT_ID()',
  'CALL price_of(7, @price); SELECT @price',
  'SELECT @row := @row + 1 FROM orders, (SELECT @row := 0) AS first',
  'SELECT 1, 2 INTO @a, @b',
  'SELECT NEXTVAL(numbers), LASTVAL(numbers)',
  "SELECT row_count, @@time_zone, 'ann@example.com' FROM imports",
  'CREATE FUNCTION last_id() RETURNS int RETURN LAST_INSERT_ID()',
  'SHOW GRANTS FOR app@localhost',
])('%s expects nothing', text => {
  expect(expectedBy(text)).toBeUndefined()
})

test.each([
  ['CALL price_of(7, @price)', ['@price']],
  ['SET @a = NULL, @b = 1', ['@b']],
  ['SET @author = 1; UPDATE notes SET title = NULL; SET @author = NULL', undefined],
  ['CREATE TRIGGER audit BEFORE UPDATE ON notes FOR EACH ROW SET NEW.author = @author', undefined],
])('%s leaves a value in %j', (text, names) => {
  expect(new Classifier().classify(text).statement.assigns).toEqual(names)
})
