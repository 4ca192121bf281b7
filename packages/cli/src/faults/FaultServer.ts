/**
 * The dashboard of `effect-raft up` and `chaos`. It runs in the process that has started the nodes, so it can
 * kill them.
 */
import * as Dashboard from "@effect-raft/dashboard/Dashboard"
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import * as Effect from "effect/Effect"
import type { FileSystem } from "effect/FileSystem"
import * as Layer from "effect/Layer"
import type { Path } from "effect/Path"
import * as SubscriptionRef from "effect/SubscriptionRef"
import * as Host from "effect/net/Host"
import { fail } from "../ExitCode.ts"
import type { Cluster } from "../cluster/Cluster.ts"
import * as FaultActions from "./FaultActions.ts"
import * as LinkGate from "./LinkGate.ts"
import * as SampleLoad from "./SampleLoad.ts"

/**
 * Serves the dashboard of a cluster at the address in its plan, until the Scope closes. Without `faults`, it
 * changes nothing: `chaos` compares all results with the writes of its own clients.
 */
export const start = Effect.fnUntraced(function* (cluster: Cluster, faults?: FaultActions.FaultActions) {
  const { dashboard: listen } = cluster.plan
  yield* LinkGate.requireLoopback([listen])
  const files = yield* Effect.context<FileSystem | Path>()
  const load = yield* SampleLoad.make(cluster)
  const gateway = Dashboard.layerGateway({
    nodes: () => cluster.members.map(({ plan }) => plan),
    stateOf: (id) => stateOf(cluster, id),
    cut: cluster.hasProgram ? undefined : () => FaultActions.cutLinks(cluster),
    isSampleLoadOn: cluster.hasProgram ? undefined : faults && load.isOn,
    cause:
      faults &&
      ((fault, authorization) =>
        fault._tag === "SampleLoad"
          ? load.set(fault.isOn, authorization)
          : Effect.provideContext(faults.cause(fault, authorization), files))
  })
  yield* Layer.build(
    Layer.provide(gateway, NodeHttp.layerServer({ listen: Host.formatHostPort(listen) }))
  ).pipe(Effect.mapError(({ message }) => fail(message)))
})

const stateOf = ({ members }: Cluster, id: string): "starting" | "paused" | "down" | undefined => {
  const member = members.find(({ plan }) => plan.id === id)
  if (member === undefined) return undefined
  if (member.isPaused()) return "paused"
  const { _tag } = SubscriptionRef.getUnsafe(member.processState)
  if (_tag === "NotStarted" || _tag === "Starting") return "starting"
  return _tag === "Ended" ? "down" : undefined
}
