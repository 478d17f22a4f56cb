/** The result of a session's last write. */
export interface LastWrite {
  /** The write's position, or `undefined` if the server's response was lost. The session's next read then queries the primary. */
  readonly position: string | undefined
  /** The name of the write policy, which decides when to acknowledge a write. `undefined` when there was none. */
  readonly policy: string | undefined
  /** Whether enough servers applied the write in time for the write policy. Without a policy, whether the commit is certain. */
  readonly acknowledged: boolean
  /** How long the write policy delayed the acknowledgement. Milliseconds. */
  readonly waitedMs: number
  /**
   * Only with several regions. `true`: the write went ahead although earlier writes of the user may not have arrived
   * from another region. So the changed data may lack those earlier writes. Absent otherwise.
   */
  readonly lacksEarlier?: true
}
