/**
 * Estimates how much time each additional command in a batch costs the user's storage engine, an
 * `OnDiskStateMachine`. `EngineApplication` reports each batch, and the leader uses the estimate to limit the
 * unapplied work in its log (see `node/LogAdmission.ts`).
 *
 * The fixed overhead of a call, such as an fsync, is left out. If it counted, the leader would admit fewer
 * commands at a time, although the remedy for a high overhead is larger batches.
 *
 * For example, if a batch of one command took 5 ms, and the next batch of 11 commands takes 25 ms, that batch
 * is recorded as (25 - 5) / 10 = 2 ms for a command.
 */
import { CommandCost } from "../calls/CommandCost.ts"

/**
 * The most that a batch with a single command is recorded to cost. The time of such a batch cannot be split
 * into overhead and command. If a slow one counted in full, the leader would admit so few commands at a time
 * that no larger batch could form.
 */
const maxLoneCommandMillis = 20

export class EngineCost extends CommandCost {
  /**
   * The estimated overhead of a call: the time of the latest batch with at most one command, or that of a
   * later batch if it was faster.
   */
  private overheadMillis = 0

  /** Ignores the applier's own measurements, which only time the lookup of a result. */
  override onHandled(): void {}

  /** Records that the engine took `millis` for a batch with this number of commands. */
  onBatch(millis: number, commandCount: number): void {
    if (commandCount <= 1) {
      this.overheadMillis = millis
      if (commandCount === 1) super.onHandled(Math.min(millis, maxLoneCommandMillis))
      return
    }
    this.overheadMillis = Math.min(this.overheadMillis, millis)
    // The overhead is taken to include the first command.
    super.onHandled((millis - this.overheadMillis) / (commandCount - 1))
  }
}
