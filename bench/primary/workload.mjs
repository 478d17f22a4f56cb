// What the habits of both engines share.
export const ROWS = 10_000
export const OWNERS = 500
export const ownerOf = row => `u${row % OWNERS}`

/** A pause between two turns must not let the monitor rest. The log would only warn of low offload. */
export const DEFAULTS = { idleAfterMs: 60_000, logger: { warn() {} } }

/** `connecting` resolves to a checked-out connection. Each statement is a list of arguments for its `query`. */
export async function transaction(connecting, ...statements) {
  const connection = await connecting
  try {
    for (const statement of [['begin'], ...statements, ['commit']]) await connection.query(...statement)
  } finally {
    connection.release()
  }
}
