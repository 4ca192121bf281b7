/** Puts the same load on our servers and on etcd's, from a client in the same language. */
import * as Effect from "effect/Effect"
import type { Cluster } from "../cluster/Cluster.ts"
import * as LoadRun from "../load/LoadRun.ts"
import type { LoadSpec, Operation } from "../load/LoadSpec.ts"

const smallValues = { valueBytes: 256 }
const keys = 1000
/** Each turn has new connections, and counts once they are all busy. */
const warmUpSeconds = 0.25

export interface Load {
  readonly operation: Operation
  readonly clients: number
  /** See `LoadSpec`. */
  readonly connections?: number
  readonly sizes?: Pick<LoadSpec, "valueBytes" | "maxValueBytes">
}

/** One turn of a load on a cluster. */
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
    keys,
    seconds,
    warmUpSeconds
  }
  return yield* LoadRun.measure(generate, cluster, spec)
})
