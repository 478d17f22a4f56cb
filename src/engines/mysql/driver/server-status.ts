/** The status that the server sends with each answer but an error, and its bits. */

export const IN_TRANSACTION = 1
export const AUTOCOMMIT = 2

export const statusOf = (connection: object): number => (connection as { readonly serverStatus: number }).serverStatus
