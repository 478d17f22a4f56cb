/** What this process's statements ask of a node. The code that sends them keeps the count. */
export class NodeLoad {
  /** The number of statements that this process has sent to the node, and that are not answered yet. */
  inFlight = 0
  /**
   * Whether the primary has just served a read only because this replica was not known to have the user's write. The monitor
   * then polls the replica soon, so that the user's next reads can use it.
   */
  isMissed = false
  /** When the node last acknowledged a commit whose position this process did not ask for, on the monotonic clock. */
  committedAt = Number.NEGATIVE_INFINITY

  /** Counts a statement or transaction in `inFlight`. Call `noteWorkEnded` exactly once for it, however it ends. */
  noteWorkStarted(): void {
    this.inFlight++
  }

  noteWorkEnded(): void {
    this.inFlight--
  }

  noteCommit(now: number): void {
    this.committedAt = now
  }

  /** The waiting room sets the flag, and the monitor clears it. */
  setMissed(isMissed: boolean): void {
    this.isMissed = isMissed
  }
}
