import * as Context from "effect/Context"
import type * as Effect from "effect/Effect"
import type { StoreOwner } from "./RaftStorage.ts"

/**
 * Keeps empty nodes from creating a cluster if their data may only be lost, which an archive can tell. A node runs it when all
 * bootstrap members have answered and none has a cluster, unless it was restored, and takes part in the creation when it completes.
 * It is interrupted if the node meets a cluster meanwhile. What it reports ends up in the `creationObstacle` of the node's status.
 */
export const CreationGuard = Context.Reference<
  ((owner: StoreOwner, report: (reason: string) => void) => Effect.Effect<void>) | undefined
>("@effect-raft/core/CreationGuard", { defaultValue: () => undefined })
