/** A test cluster whose nodes run the `Raft` service, with a service of the test on top. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type { NodeId } from "@effect-raft/core/Identity"
import { Raft } from "@effect-raft/core/Raft"
import { fromReason, OutcomeUnknown, type RaftError, ShuttingDown } from "@effect-raft/core/RaftError"
import { RaftService } from "@effect-raft/core/unstable"
import type { AnyNodes } from "./Nodes.ts"
import * as TestNodes from "./TestNodes.ts"

export type ServiceCluster = AnyNodes<Raft["Service"]>

/** Starts a cluster that runs until the scope closes. The service is `options.app`. */
export const make = (options: TestNodes.Options) =>
  TestNodes.make<Raft["Service"]>(options, () => ({
    start: RaftService.make,
    servicesOf: (raft) => Effect.succeed(Context.make(Raft, raft))
  }))

/** Runs an effect with the services of a node, and ends it with the node, as a broken connection would end a remote call. */
export const call = <A, E, R>(
  cluster: ServiceCluster,
  nodeId: NodeId,
  effect: Effect.Effect<A, E, R>
): Effect.Effect<A, E | RaftError> =>
  Effect.suspend(() => {
    const services = cluster.app(nodeId)
    if (services?._tag !== "Success") return Effect.fail(fromReason(new ShuttingDown()))
    const lost = fromReason(new OutcomeUnknown({ detail: `${nodeId} stopped before it answered` }))
    return Effect.raceFirst(
      Effect.provideContext(effect, services.value as Context.Context<R>),
      Effect.andThen(cluster.appEnded(nodeId), Effect.fail(lost))
    )
  })
