// The statements of all options. `port` shows which server answered.
export const READ_TEXT = 'SELECT version, inet_server_port() AS port FROM photos WHERE id = $1'
export const WRITE_TEXT = 'UPDATE photos SET version = $2 WHERE id = $1'
export const READ = { name: 'compare_read', text: READ_TEXT }
export const WRITE = { name: 'compare_write', text: WRITE_TEXT }

/** Connections to each server, for options with their own pools. */
export const POOL_SIZE = 10

/** The pool of the production checklist. It keeps its connections between an option's turns. */
export const POOL = { max: POOL_SIZE, query_timeout: 10_000, idleTimeoutMillis: 0 }

/** What an option sends, and on which pools. `scale` gives its options another workload. */
export const WORKLOAD = { read: READ, write: WRITE, pool: POOL }

export function poolConfig(url, pool = POOL) {
  return { ...pool, connectionString: url }
}
