import * as Context from "effect/Context"
import type * as Effect from "effect/Effect"
import type { StoreOwner } from "./RaftStorage.ts"

/**
 * Stops empty nodes from creating a new cluster when they may have lost their data, which an archive can
 * detect. Unless it was restored, a node runs the guard once all bootstrap members have answered and none has
 * a cluster, and helps create the cluster only after the guard completes. The guard is interrupted if the
 * node finds a cluster in the meantime. Its reports appear as `bootstrapBlockedReason` in the node's status.
 */
export const CreationGuard = Context.Reference<
  ((owner: StoreOwner, report: (reason: string) => void) => Effect.Effect<void>) | undefined
>("@effect-raft/core/CreationGuard", { defaultValue: () => undefined })
