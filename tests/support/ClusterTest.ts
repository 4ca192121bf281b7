/**
 * Runs the cluster tests: each with its own clock, which starts at 0, and one seed for all randomness. A
 * failing test prints its seed and the last lines of the trace.
 */
import { it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Queue from "effect/Queue"
import * as Random from "effect/Random"
import type * as Scope from "effect/Scope"
import { layerClock } from "@effect-raft/testing/RaftTest"
import type { AnyNodes } from "@effect-raft/testing/internal/cluster/Nodes"
import * as ServiceCluster from "@effect-raft/testing/internal/cluster/ServiceCluster"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import type * as TestNodes from "@effect-raft/testing/internal/cluster/TestNodes"
import { Raft } from "@effect-raft/core/Raft"
import type { StartError } from "@effect-raft/core/RaftNode"
import type { Class } from "@effect-raft/core/StateMachine"
import { Journal } from "./fixtures/Journal.ts"

export type ClusterOptions = Omit<TestCluster.Options, "seed">
export type ServiceClusterOptions = Omit<TestNodes.Options, "seed">
export type JournalCluster = TestCluster.ClusterOf<typeof Journal>

const traceLines = Number(process.env["RAFT_TRACE_LINES"] ?? 40)

/** Runs on a clock of its own, with random numbers from `seed`. */
export const virtually = <A, E>(seed: string, body: Effect.Effect<A, E, Scope.Scope>): Effect.Effect<A, E> =>
  body.pipe(Effect.scoped, Random.withSeed(seed), Effect.provide(layerClock))

const testOn = <Cluster extends Pick<AnyNodes<unknown>, "trace">, E>(
  name: string,
  make: (seed: string) => Effect.Effect<Cluster, StartError, Scope.Scope>,
  body: (cluster: Cluster) => Effect.Effect<void, E, Scope.Scope>
): void => {
  const seed = `${process.env["RAFT_SEED"] ?? ""}${name}`
  it.effect(name, () =>
    virtually(
      seed,
      Effect.flatMap(make(seed), (cluster) =>
        Effect.onError(body(cluster), () => show(seed, cluster.trace()))
      )
    )
  )
}

/** Tests on clusters of a machine. */
export const clusterTestOf =
  <Self, Name extends string, State, Command, Methods>(machine: Class<Self, Name, State, Command, Methods>) =>
  <E>(
    name: string,
    options: ClusterOptions,
    body: (cluster: TestCluster.Cluster<State, Command, Methods>) => Effect.Effect<void, E, Scope.Scope>
  ): void =>
    testOn(name, (seed) => TestCluster.make(machine, { ...options, seed }), body)

/** A test on a cluster of journals. */
export const clusterTest = clusterTestOf(Journal)

/**
 * A test on nodes that run the `Raft` service, which is `cluster.local(nodeId)`. Only `options.app` reads
 * their `applyCh`.
 */
export const serviceClusterTest = <E>(
  name: string,
  options: ServiceClusterOptions,
  body: (cluster: ServiceCluster.ServiceCluster) => Effect.Effect<void, E, Scope.Scope>
): void => testOn(name, (seed) => ServiceCluster.make({ ...options, seed }), body)

/** The `app` of a node that applies everything and keeps nothing. */
export const drainApplyCh = Layer.effectDiscard(
  Raft.use(({ applyCh }) => Effect.forkScoped(Effect.forever(Queue.take(applyCh))))
)

const show = (seed: string, trace: ReadonlyArray<string>) =>
  Effect.sync(() => {
    process.stderr.write(`${[...trace.slice(-traceLines), `seed: ${seed}`].join("\n")}\n`)
  })
