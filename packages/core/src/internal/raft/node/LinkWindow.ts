/**
 * Limits the bytes that a leader has on its _links_, the connections to its followers. `LogAdmission` adds
 * the size of each command that it admits to `bytes`, and the command counts until it is known to have
 * reached a majority. Only a majority counts, so that a slower minority holds up nobody.
 *
 * Commands that don't fit wait in the _lanes_ of a `ProposalQueue`, which serves the lane that has been
 * _charged_ the least time. This class also measures for how long the links are full, so that a lane can be
 * charged for that. Otherwise, on slow links, a large command that holds up all lanes would cost its own lane
 * no more than a small one with a slow handler.
 *
 * In the methods, `mailboxBytes` is the size of the admitted commands that are not in the log yet, and
 * `turnMillis` is when the node last handled a batch of events, and so could learn of deliveries.
 */
import { ByteWindow, minWindowBytes } from "../calls/ByteWindow.ts"
import { isLeader, type NodeState } from "../consensus/NodeState.ts"
import * as RaftLog from "../consensus/RaftLog.ts"
import * as SlowLink from "../consensus/SlowLink.ts"
import * as LogIndex from "../model/LogIndex.ts"

interface Options {
  /** The assumed length of a round trip to the followers. */
  readonly roundTripMillis: number
  /** Charges this time to the lane whose command was last taken from the queue. */
  readonly charge: (millis: number) => void
}

export class LinkWindow extends ByteWindow {
  private readonly options: Options
  /**
   * When `chargeForFullLinks` first found the links full; `undefined` once it finds that they have capacity.
   */
  private fullSinceMillis: number | undefined

  constructor(options: Options) {
    super()
    this.options = options
  }

  /**
   * Counts the deliveries, charges a lane if the links are no longer full, and returns whether another
   * command may be admitted. Only a leader is limited.
   */
  refreshCapacity(state: NodeState, mailboxBytes: number, turnMillis: number): boolean {
    if (this.bytes >= minWindowBytes || this.fullSinceMillis !== undefined) {
      this.countDeliveries(state, mailboxBytes, turnMillis)
      this.chargeForFullLinks(turnMillis)
    }
    return this.hasCapacity() || !isLeader(state)
  }

  /**
   * Takes the entries that have reached a majority out of `bytes`. Below `minWindowBytes` the links have
   * capacity anyway, so nothing is computed.
   */
  countDeliveries(state: NodeState, mailboxBytes: number, turnMillis: number): void {
    if (this.bytes < minWindowBytes || !isLeader(state)) return
    const firstUndelivered = LogIndex.plus(SlowLink.deliveredIndex(state), 1)
    const undeliveredBytes =
      RaftLog.bytesBetween(state.log, firstUndelivered, state.log.lastIndex) + mailboxBytes
    if (undeliveredBytes < this.bytes) this.onDelivered(this.bytes - undeliveredBytes, state, turnMillis)
  }

  /** Notes when the links become full. Once they have capacity again, charges a lane for that time. */
  private chargeForFullLinks(turnMillis: number): void {
    if (!this.hasCapacity()) {
      this.fullSinceMillis ??= turnMillis
      return
    }
    if (this.fullSinceMillis === undefined) return
    // If the links are nearly empty now, they were idle for a round trip, while the leader waited for the
    // acknowledgements. That time is not charged. It would hold back the lane's next commands, and the links'
    // window, which grows only with deliveries, would stay small.
    const idleMillis = this.bytes < minWindowBytes ? this.options.roundTripMillis : 0
    const busyMillis = turnMillis - this.fullSinceMillis - idleMillis
    if (busyMillis > 0) this.options.charge(busyMillis)
    this.fullSinceMillis = undefined
  }
}
