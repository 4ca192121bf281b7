/**
 * Serves the dashboard of `effect-raft up` and `chaos`. It runs in the process that has started the nodes, so
 * it can kill them, and stays up when they are down.
 *
 * `Dashboard.layerGateway` provides the page and collects the nodes' reports. This file gives it what only
 * the parent process knows, and connects the page's buttons to `FaultActions` and `SampleLoad`.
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
 * Serves the dashboard of a cluster at the address in its plan, until the Scope closes. Fails if that is not
 * a loopback address, or if the server cannot start.
 *
 * Without `faults`, the dashboard is read-only. `chaos` needs that, because it compares all results with the
 * writes of its own clients, and a write from the page would look like an error.
 */
export const start = Effect.fnUntraced(function* (cluster: Cluster, faults?: FaultActions.FaultActions) {
  const { dashboard: listen } = cluster.plan
  yield* LinkGate.requireLoopback([listen])
  // Adding a node saves the cluster's plan, which needs these services. The gateway does not provide them.
  const fileServices = yield* Effect.context<FileSystem | Path>()
  const load = yield* SampleLoad.make(cluster)

  const causeWith =
    (actions: FaultActions.FaultActions) => (fault: Dashboard.Fault, authorization: string | undefined) =>
      fault._tag === "SampleLoad"
        ? load.set(fault.isOn, authorization)
        : Effect.provideContext(actions.cause(fault, authorization), fileServices)

  // An option that is `undefined` removes its controls from the page. Nodes that run a user's program cannot
  // cut links, and have no key-value store for the sample load.
  const gateway = Dashboard.layerGateway({
    nodes: () => cluster.members.map(({ plan }) => plan),
    stateOf: (id) => stateOf(cluster, id),
    cut: cluster.hasProgram ? undefined : () => FaultActions.cutLinks(cluster),
    isSampleLoadOn: cluster.hasProgram || faults === undefined ? undefined : load.isOn,
    cause: faults === undefined ? undefined : causeWith(faults)
  })
  yield* Layer.build(
    Layer.provide(gateway, NodeHttp.layerServer({ listen: Host.formatHostPort(listen) }))
  ).pipe(Effect.mapError(({ message }) => fail(message)))
})

/**
 * The state of a node's process, as the dashboard shows it; `undefined` if it is running normally, or if
 * there is no such node.
 */
const stateOf = ({ members }: Cluster, id: string): "starting" | "paused" | "down" | undefined => {
  const member = members.find(({ plan }) => plan.id === id)
  if (member === undefined) return undefined
  if (member.isPaused()) return "paused"
  const { _tag } = SubscriptionRef.getUnsafe(member.processState)
  if (_tag === "NotStarted" || _tag === "Starting") return "starting"
  return _tag === "Ended" ? "down" : undefined
}
