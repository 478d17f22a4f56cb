/**
 * Type parsers for the answers to Tidemark's own queries, such as that for a server's position. They do not depend on
 * parsers that the application has set.
 */
export const OWN_TYPES = {
  getTypeParser: (type: number): ((value: string | Buffer) => unknown) =>
    type === BOOL ? toBoolean : type === INT4 ? toInteger : String,
}

export const BOOL = 16
const INT4 = 23

/** Converts a value from the server to a boolean. The value is text, or bytes if the application has set its pool to binary values. */
const toBoolean = (value: string | Buffer) => (typeof value === 'string' ? value === 't' : value[0] === 1)
const toInteger = (value: string | Buffer) => (typeof value === 'string' ? Number(value) : value.readInt32BE(0))
