import type { Connection } from 'mysql2'

/**
 * A listener of the event `connection` enters its asynchronous setup here, such as an ORM's hook. Nobody gets the connection
 * until the promise resolves. If it rejects, the connection is closed.
 */
export const pendingSetups = new WeakMap<Connection, Promise<void>>()
