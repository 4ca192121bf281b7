import * as Context from "effect/Context"
import type * as Effect from "effect/Effect"
import type { StoreOwner } from "./RaftStorage.ts"

/**
 * A check that an empty node must pass before it helps to create a cluster. By default there is none.
 *
 * If all nodes have lost their disks, they look like new ones. They would create an empty cluster, and so
 * hide the loss. `@effect-raft/archive` can tell the difference, because the archive still has the old
 * cluster's data, so it provides this guard.
 *
 * A node runs the guard once all bootstrap members have answered, and none of them has a cluster. The guard's
 * effect completes when the node may go on, and is interrupted if the node finds an existing cluster in the
 * meantime. While the guard waits, it calls `report` with the reason, which appears as
 * `bootstrapBlockedReason` in the node's status. A node that was restored from a backup skips the guard.
 *
 * Without a guard, a node that is its cluster's only bootstrap member refuses to add others (see
 * `SoleMemberVeto`).
 */
export const CreationGuard = Context.Reference<
  ((owner: StoreOwner, report: (reason: string) => void) => Effect.Effect<void>) | undefined
>("@effect-raft/core/CreationGuard", { defaultValue: () => undefined })
