/**
 * Measures one load on one cluster, for the scenarios that compare our servers with etcd's (`Compare.ts` and
 * `LargeValues.ts`). Both sides get the same keys and values, from a client in the same language. The
 * clusters are measured alternately, and each such measurement is called a _turn_.
 */
import * as Effect from "effect/Effect"
import * as Budget from "../Budget.ts"
import type { Cluster } from "../cluster/Cluster.ts"
import * as LoadRun from "../load/LoadRun.ts"
import type { LoadSpec, Operation } from "../load/LoadSpec.ts"

const keyCount = 1000
/** Each turn opens new connections, so the counting starts only after this time, when they are all busy. */
const warmUpSeconds = 0.25

export interface Load {
  readonly operation: Operation
  /** The number of concurrent callers. Each waits for its answer before it calls again. */
  readonly clients: number
  /** The number of instances of the client library among which the callers are divided. Default: 1. */
  readonly connections?: number
  /** Turns off the native client's `exactlyOnce`. It is a text, because a case can't hold a boolean. */
  readonly exactlyOnce?: "false"
  /** The size of the values. Default: `Budget.usualValueBytes`. */
  readonly valueBytes?: number
  /** If set, the sizes of the values are spread evenly between `valueBytes` and this. */
  readonly maxValueBytes?: number
}

/**
 * Runs one turn: the load generator `generate` calls the cluster's current leader for `seconds`. Returns the
 * figures of the callers, and the CPU time and memory of the servers.
 */
export const measure = Effect.fnUntraced(function* (
  generate: LoadRun.Generate,
  cluster: Cluster,
  {
    clients,
    connections = 1,
    exactlyOnce,
    maxValueBytes,
    operation,
    valueBytes = Budget.usualValueBytes
  }: Load,
  seconds: number
) {
  const leader = yield* cluster.leader
  const spec: LoadSpec = {
    protocol: cluster.protocol,
    endpoints: [cluster.addressOf(leader)],
    operation,
    clients,
    connections,
    ...(exactlyOnce === "false" && { exactlyOnce: false }),
    valueBytes,
    ...(maxValueBytes !== undefined && { maxValueBytes }),
    keys: keyCount,
    seconds,
    warmUpSeconds
  }
  return yield* LoadRun.measure(generate, cluster, spec)
})
