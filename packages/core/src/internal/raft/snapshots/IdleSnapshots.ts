/**
 * Has a snapshot considered when entries stop arriving. The node is _idle_ when it has applied no entry for a
 * second, and its `Snapshotter` is not busy.
 *
 * Under heavy write load, snapshots are rare, because each one writes the whole state. When writes have
 * stopped, the disk is free, and replacing a long log with a snapshot saves memory and makes the next start
 * faster.
 */
import * as Effect from "effect/Effect"
import * as LogIndex from "../model/LogIndex.ts"
import type { Snapshotter } from "./Snapshotter.ts"

/** How long the applier must be idle before an idle snapshot is taken. */
const idleMillis = 1000

export interface Options {
  readonly applier: {
    readonly appliedIndex: () => LogIndex.LogIndex
    /** Waits until an entry after `index` is applied. */
    readonly appliedBeyond: (index: LogIndex.LogIndex) => Effect.Effect<unknown>
  }
  readonly snapshotter: Pick<Snapshotter, "isBusy">
  /** Called when a snapshot of the current state should be considered. */
  readonly onIdle: () => void
}

/** Calls `onIdle` each time the node becomes idle. */
export const run = ({ applier, onIdle, snapshotter }: Options): Effect.Effect<never> =>
  Effect.gen(function* () {
    /** The applied index when the last sleep began. */
    let seenIndex = LogIndex.zero
    while (true) {
      yield* applier.appliedBeyond(seenIndex)
      do {
        seenIndex = applier.appliedIndex()
        yield* Effect.sleep(idleMillis)
      } while (applier.appliedIndex() > seenIndex || snapshotter.isBusy())
      onIdle()
    }
  })
