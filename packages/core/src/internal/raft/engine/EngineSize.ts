/**
 * Tracks the size of the state in the user's storage _engine_, an `OnDiskStateMachine`. The size decides how
 * much log the node retains for peers that are behind. `EngineSnapshots` refreshes it for each _mark_, a
 * snapshot without data, and stores it in the mark for the next start.
 *
 * An engine need not report its size, and a failure to do so is only logged.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import { describeError } from "../../util/ErrorText.ts"
import type { SnapshotHints } from "../snapshots/Snapshotter.ts"
import type { Engine } from "./Engine.ts"

/** An engine that does not report its size is assumed to have at least this much. */
const minAssumedBytes = 64 * 1024 * 1024

export const make = (engine: Pick<Engine, "sizeBytes">, bytesAtStart: number) => {
  /** The latest size that the engine has reported, or that a copy of its state had. */
  let ownFileBytes = bytesAtStart
  /**
   * Whether `ownFileBytes` is only a guess, because the engine has no `sizeBytes`, or its last call failed.
   */
  let isSizeUnknown = engine.sizeBytes === undefined

  /** Throws if the user's code has returned something other than a size. */
  const onSizeReported = (bytes: number): void => {
    if (typeof bytes !== "number" || !(bytes >= 0 && bytes <= Number.MAX_SAFE_INTEGER))
      throw new Error(`expected a number of bytes, but got the ${typeof bytes} ${String(bytes)}`)
    ownFileBytes = Math.ceil(bytes)
    isSizeUnknown = false
  }

  /** Warns about the first of a series of failures. An interruption is not a failure of the engine. */
  const onSizeFailed = (cause: Cause.Cause<unknown>): Effect.Effect<void> => {
    if (isSizeUnknown || Cause.hasInterruptsOnly(cause)) return Effect.void
    isSizeUnknown = true
    return Effect.logWarning(
      `The state machine's sizeBytes failed: ${describeError(Cause.squash(cause))}. Until it works again, this node may retain too little log for peers that are behind`
    )
  }

  return {
    bytes: () => ownFileBytes,
    /** Asks the engine for its size, if it reports one. It never fails. */
    refresh:
      engine.sizeBytes?.pipe(Effect.map(onSizeReported), Effect.catchCause(onSizeFailed)) ?? Effect.void,
    /** Records the size of a copy of the state that this node has made or received. */
    onCopy: (sizeBytes: number): void => {
      ownFileBytes = sizeBytes
    },
    /** For `Application.snapshotHints`. */
    hints: (): SnapshotHints => ({
      ownFileBytes: isSizeUnknown ? Math.max(ownFileBytes, minAssumedBytes) : ownFileBytes,
      isSizeUnknown
    })
  }
}
