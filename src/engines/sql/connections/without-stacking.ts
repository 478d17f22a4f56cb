const METHODS = ['query', 'execute']

/**
 * Repeats the application's setup of a connection after a reset. A hook that wraps `query` would wrap its own earlier wrapper,
 * so that each statement is logged once more after each reset, until the stack overflows. So the hook sees the driver's method
 * again. A hook that remembers the connection and does nothing keeps its earlier wrapper.
 */
export async function withoutStacking(connection: object, setUp: () => Promise<void>): Promise<void> {
  const wrappers = METHODS.filter(name => Object.hasOwn(connection, name)).map(name => ({
    name,
    wrapper: Reflect.get(connection, name),
  }))
  for (const { name } of wrappers) Reflect.deleteProperty(connection, name)

  await setUp()

  for (const { name, wrapper } of wrappers) if (!Object.hasOwn(connection, name)) Reflect.set(connection, name, wrapper)
}
