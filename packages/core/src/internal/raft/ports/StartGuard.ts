/**
 * An older copy of a data directory looks like the original, so only something outside it can tell the two
 * apart. The _start guard_ is that something: a check that every node with data runs before it starts.
 * `@effect-raft/archive` provides it. `node/Recovery` calls it, and `consensus/RequiredEntry` acts on its
 * answer.
 */
import * as Context from "effect/Context"
import type * as Effect from "effect/Effect"
import type { InvalidOptions } from "../../../RaftConfig.ts"
import type { ClusterId } from "../model/ClusterIdentity.ts"
import type { StoreOwner } from "./RaftStorage.ts"

/** What a starting node has found in its store. */
export interface StartingNode extends StoreOwner {
  /** `undefined` for a node that was restored from a backup, and has not created its cluster yet. */
  readonly clusterId: ClusterId | undefined
  /** `undefined` if `clusterId` is. */
  readonly log: CheckedLog | undefined
}

/** The log that the guard is to check. After a forced recovery, it is the node's log in the lost cluster. */
export interface CheckedLog {
  readonly clusterId: ClusterId
  readonly lastIndex: number
  readonly commitIndex: number
  /** Whether the node is the only voter, so that no peer could send it the entries that it lacks. */
  readonly isAlone: boolean
}

/**
 * What a log must have, so that a node with that log may lead. `problem` is for the operator of a node that
 * does not meet the requirement: it gives the cause, and the way out.
 *
 * - `Entry`: an entry that the cluster has committed. Its term is absent if the guard could not learn it.
 * - `Replaced`: another cluster has replaced this one, so no log is good enough.
 */
export type Requirement =
  | { readonly _tag: "Entry"; readonly index: number; readonly term?: number; readonly problem: string }
  | { readonly _tag: "Replaced"; readonly problem: string }

/** By default there is no guard. It fails if the node must not start with its settings. */
export const StartGuard = Context.Reference<
  ((node: StartingNode) => Effect.Effect<Requirement | undefined, InvalidOptions>) | undefined
>("@effect-raft/core/StartGuard", { defaultValue: () => undefined })
