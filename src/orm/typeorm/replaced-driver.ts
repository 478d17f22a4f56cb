import type { DataSource, Driver } from './internals.ts'

/**
 * TypeORM keeps one driver for good, but a fork may create one in each `initialize()`, as n8n's does. That driver would connect
 * with its own pool, and bypass Tidemark silently. So `takeOver` runs before a new driver's first `connect()`, and may replace
 * that method.
 */
export function onReplacedDriver(source: DataSource, takeOver: () => Promise<void>): void {
  let current = source.driver
  const seen = new WeakSet([current])

  function set(this: object, driver: Driver): void {
    // A view from `Object.create()` inherits this setter. Its driver may be one tenant's, which no other may get.
    if (Object.prototype.isPrototypeOf.call(source, this)) {
      Object.defineProperty(this, 'driver', { value: driver, writable: true, enumerable: true, configurable: true })
      return
    }

    current = driver
    if (typeof driver?.connect !== 'function' || seen.has(driver)) return
    seen.add(driver)

    const { connect } = driver
    driver.connect = async () => {
      driver.connect = connect
      await takeOver()
      await driver.connect()
    }
  }
  Object.defineProperty(source, 'driver', { get: () => current, set, enumerable: true, configurable: true })
}
