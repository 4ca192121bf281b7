/**
 * Measures one load on one cluster, for the scenarios that compare our servers with etcd's (`Compare.ts` and
 * `LargeValues.ts`). Both sides get the same keys and values, from a client in the same language. The
 * clusters are measured alternately, and each such measurement is called a _turn_.
 */
import * as Effect from "effect/Effect"
import type { Cluster } from "../cluster/Cluster.ts"
import * as LoadRun from "../load/LoadRun.ts"
import type { LoadSpec, Operation } from "../load/LoadSpec.ts"

/** The size of the values, unless a load has `sizes`. */
const smallValues = { valueBytes: 256 }
const keyCount = 1000
/** Each turn opens new connections, so the counting starts only after this time, when they are all busy. */
const warmUpSeconds = 0.25

export interface Load {
  readonly operation: Operation
  /** The number of concurrent callers. Each waits for its answer before it calls again. */
  readonly clients: number
  /** The number of instances of the client library among which the callers are divided. Default: 1. */
  readonly connections?: number
  readonly sizes?: Pick<LoadSpec, "valueBytes" | "maxValueBytes">
}

/**
 * Runs one turn: the load generator `generate` calls the cluster's current leader for `seconds`. Returns the
 * figures of the callers, and the CPU time and memory of the servers.
 */
export const measure = Effect.fnUntraced(function* (
  generate: LoadRun.Generate,
  cluster: Cluster,
  { clients, connections = 1, operation, sizes = smallValues }: Load,
  seconds: number
) {
  const leader = yield* cluster.leader
  const spec: LoadSpec = {
    protocol: cluster.protocol,
    endpoints: [cluster.addressOf(leader)],
    operation,
    clients,
    connections,
    ...sizes,
    keys: keyCount,
    seconds,
    warmUpSeconds
  }
  return yield* LoadRun.measure(generate, cluster, spec)
})
