/** What the commands of one kind have recently cost this leader. That decides how many fit into its log, and whose turn it is. */

/** The time to store and replicate a command is taken from its size, at this speed. */
const bytesPerMilli = 20_000

/** A handler that seems to take longer has most likely met a pause of the process. */
const maxHandlerMillis = 500

export class CommandCost {
  /** For warnings. */
  readonly name: string
  /** The cluster or its leases depend on these commands, so they do not wait behind others (see `ProposalQueue`). */
  readonly hasOwnQueue: boolean
  /** The time of a handler. Until one has run, it is taken to be slow. */
  handlerMillis = 20
  private isMeasured = false

  constructor(name: string, hasOwnQueue: boolean) {
    this.name = name
    this.hasOwnQueue = hasOwnQueue
  }

  /** The average follows quickly: one slow handler must close the log's window, and a pause of the process must soon be forgotten. */
  onHandled(tookMillis: number): void {
    const millis = Math.min(tookMillis, maxHandlerMillis)
    this.handlerMillis = this.isMeasured ? (3 * this.handlerMillis + millis) / 4 : millis
    this.isMeasured = true
  }

  estimateMillis(payload: Uint8Array): number {
    return this.handlerMillis + payload.byteLength / bytesPerMilli
  }
}
