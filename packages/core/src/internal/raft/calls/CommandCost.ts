/**
 * Estimates how much of the leader's time one kind of command takes, from the recent running times of its
 * handler. All proposals of that kind share one `CommandCost`.
 *
 * The estimate has two uses under load. `node/LogAdmission.ts` lets only a limited amount of unapplied work
 * into the log, which it calls the log's _window_. And `ProposalQueue` shares the leader's time fairly among
 * the commands that wait for that window.
 */

/** The assumed speed of storing and replicating a command, for estimating that time from its size. */
const bytesPerMilli = 20_000

/**
 * Measurements are capped at this time, because a handler that seems to take longer was most likely hit by a
 * pause of the process.
 */
const maxHandlerMillis = 500

export class CommandCost {
  /** Names this kind of command in the warning about an overload. */
  readonly name: string
  /**
   * Whether these commands get a lane of their own in the `ProposalQueue`, so that they do not wait behind
   * ordinary commands. It is set for commands on which the cluster or its leases depend, such as timers and
   * renewals.
   */
  readonly hasOwnQueue: boolean
  /**
   * A moving average of the handler's running time. Until the handler has run once, it is assumed to be slow,
   * and the first measurement replaces that guess.
   */
  handlerMillis = 20
  private isMeasured = false

  constructor(name: string, hasOwnQueue: boolean) {
    this.name = name
    this.hasOwnQueue = hasOwnQueue
  }

  /**
   * Records one run of the handler. The new measurement has a weight of a quarter, so the average adapts
   * quickly: one slow run must be enough to slow down admission to the log, and a pause of the process must
   * soon be forgotten.
   */
  onHandled(tookMillis: number): void {
    const millis = Math.min(tookMillis, maxHandlerMillis)
    this.handlerMillis = this.isMeasured ? (3 * this.handlerMillis + millis) / 4 : millis
    this.isMeasured = true
  }

  /** The time to store, replicate and apply a command with this payload. */
  estimateMillis(payload: Uint8Array): number {
    return this.handlerMillis + payload.byteLength / bytesPerMilli
  }
}
