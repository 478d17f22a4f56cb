/** What a BEGIN or a SET TRANSACTION says of its transaction. A mode that it does not name is absent. */
export interface TransactionModes {
  /** False if the statement names READ WRITE at all: a standby refuses that. */
  readonly readOnly?: boolean
  /** In lower case, such as `read committed`. `serializable` if the statement names that at all. */
  readonly isolation?: string
}

/** The modes after both statements. A mode that a standby refuses stays, since both statements would be sent there. */
export function joinModes(earlier: TransactionModes, later: TransactionModes): TransactionModes {
  return {
    ...earlier,
    ...later,
    ...(earlier.readOnly === false && { readOnly: false }),
    ...(earlier.isolation === 'serializable' && { isolation: 'serializable' }),
  }
}

/** Whether the transaction is declared read-only, with an isolation level that standbys offer. */
export function suitsStandby({ readOnly, isolation }: TransactionModes): boolean {
  return readOnly === true && isolation !== 'serializable'
}
