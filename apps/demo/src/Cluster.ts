/** What `Story.ts` needs from a cluster. `MemoryCluster.ts` and `TcpCluster.ts` each have a layer for it. */
import type { Kv } from "@effect-raft/kv/Kv"
import { Context, Data, type Effect, type Layer, type Scope } from "effect"
import type * as Node from "./Node.ts"

export class ClusterError extends Data.TaggedError("ClusterError")<{ readonly message: string }> {}

export interface RunningNode {
  readonly id: Node.Id
  /** Where the node runs, such as "process 4711". */
  readonly location: string
  /** The key-value store. Reads are answered by this node, whether or not it is the leader. */
  readonly kv: Layer.Layer<Kv>
  readonly status: Effect.Effect<{ readonly role: string; readonly term: number }>
  /** Stops the node without warning, so it cannot transfer leadership. */
  readonly kill: Effect.Effect<void, ClusterError>
}

export class Cluster extends Context.Service<
  Cluster,
  {
    /** Starts a node, which runs until the Scope closes. A restarted node reopens its old storage. */
    readonly start: (id: Node.Id) => Effect.Effect<RunningNode, ClusterError, Scope.Scope>
  }
>()("demo/Cluster") {}

/** For `Effect.mapError`: turns any error into a `ClusterError` that names the action that failed. */
export const failedTo = (action: string) => (error: { readonly message: string }) =>
  new ClusterError({ message: `Could not ${action}: ${error.message}` })
