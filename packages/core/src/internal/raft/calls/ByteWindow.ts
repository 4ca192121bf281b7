/**
 * Limits the bytes of commands that are on their way to other nodes, as `ConcurrencyLimit` limits calls: to a
 * minimum, plus as many as were delivered in about the last period. More would only queue in the link, where
 * they can't be cancelled, and where reads and acknowledgements wait behind them. The period is longer than a
 * round trip, so the window keeps growing until a link is full.
 */
import type { NodeState } from "../consensus/NodeState.ts"
import { decay } from "./ConcurrencyLimit.ts"

export const minWindowBytes = 256 * 1024

/**
 * Twice the longest round trip that suits the election timeout, and the two writes that a commit waits for.
 */
const periodMillis = ({ config, recentWrites }: NodeState): number =>
  Math.min(0.6 * config.electionTimeoutMillis + 2 * recentWrites.lastMillis, config.requestTimeoutMillis / 3)

export class ByteWindow {
  /** The bytes that are on their way. The owner adds what it sends. */
  bytes = 0
  /** An exponentially decaying sum of the deliveries up to `deliveredMillis`. */
  private recentBytes = 0
  private deliveredMillis = Number.NEGATIVE_INFINITY

  onDelivered(bytes: number, state: NodeState, nowMillis: number): void {
    this.recentBytes = decay(
      this.recentBytes,
      bytes,
      (nowMillis - this.deliveredMillis) / periodMillis(state)
    )
    this.deliveredMillis = nowMillis
    this.bytes -= bytes
  }

  /** Whether another command may be sent, whatever its size. */
  hasCapacity(): boolean {
    return this.bytes < minWindowBytes + this.recentBytes
  }
}
