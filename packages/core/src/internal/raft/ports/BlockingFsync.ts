import * as Context from "effect/Context"
import { constVoid } from "effect/Function"

/**
 * A storage adapter calls this right after an fsync or a write that blocked the event loop for a long time,
 * passing the duration in milliseconds. The node then reports a slow disk. Otherwise it would only see that
 * its process has paused.
 *
 * @since 0.1.0
 * @category references
 */
export const OnBlockingFsync = Context.Reference<(millis: number) => void>(
  "@effect-raft/core/OnBlockingFsync",
  { defaultValue: () => constVoid }
)
