/**
 * The recent cost of one kind of command on this leader. It determines how many fit into the log, and which
 * lane goes next.
 */

/** The assumed speed of storing and replicating a command, for estimating that time from its size. */
const bytesPerMilli = 20_000

/** A handler that seems to take longer than this was most likely hit by a process pause. */
const maxHandlerMillis = 500

export class CommandCost {
  /** For warnings. */
  readonly name: string
  /**
   * The cluster or its leases depend on these commands, so they do not wait behind others (see
   * `ProposalQueue`).
   */
  readonly hasOwnQueue: boolean
  /** The handler's average running time. It is assumed to be slow until it has run once. */
  handlerMillis = 20
  private isMeasured = false

  constructor(name: string, hasOwnQueue: boolean) {
    this.name = name
    this.hasOwnQueue = hasOwnQueue
  }

  /**
   * The average adapts quickly: one slow handler must close the log's window, and a process pause must soon
   * be forgotten.
   */
  onHandled(tookMillis: number): void {
    const millis = Math.min(tookMillis, maxHandlerMillis)
    this.handlerMillis = this.isMeasured ? (3 * this.handlerMillis + millis) / 4 : millis
    this.isMeasured = true
  }

  estimateMillis(payload: Uint8Array): number {
    return this.handlerMillis + payload.byteLength / bytesPerMilli
  }
}
