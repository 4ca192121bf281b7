/**
 * Declares tests that run on a simulated cluster inside the test's process. Each test has its own virtual
 * clock, which starts at 0, and draws all randomness from one seed, so it runs the same way every time.
 *
 * A failing test prints its seed and the last lines of the cluster's trace. Two environment variables help to
 * investigate:
 *
 * - `RAFT_SEED` is put in front of each seed, which gives other runs. Otherwise the seed is the test's title,
 *   so a new title also changes the run.
 * - `RAFT_TRACE_LINES` is the number of lines to print.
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

/** Runs `body` in its own Scope, on a new virtual clock, and with random numbers from `seed`. */
export const onVirtualTime = <A, E>(
  seed: string,
  body: Effect.Effect<A, E, Scope.Scope>
): Effect.Effect<A, E> => body.pipe(Effect.scoped, Random.withSeed(seed), Effect.provide(layerClock))

const printSeedAndTrace = (seed: string, trace: ReadonlyArray<string>) =>
  Effect.sync(() => {
    const lines = [...trace.slice(-traceLines), `seed: ${seed}`]
    process.stderr.write(`${lines.join("\n")}\n`)
  })

/** Declares a test that runs `body` on the cluster that `makeCluster` starts. */
const testOn = <Cluster extends Pick<AnyNodes<unknown>, "trace">, E>(
  name: string,
  makeCluster: (seed: string) => Effect.Effect<Cluster, StartError, Scope.Scope>,
  body: (cluster: Cluster) => Effect.Effect<void, E, Scope.Scope>
): void => {
  const seed = `${process.env["RAFT_SEED"] ?? ""}${name}`
  it.effect(name, () =>
    onVirtualTime(
      seed,
      Effect.flatMap(makeCluster(seed), (cluster) =>
        Effect.onError(body(cluster), () => printSeedAndTrace(seed, cluster.trace()))
      )
    )
  )
}

/** Returns a function like {@link clusterTest}, for clusters that run the given state machine. */
export const clusterTestOf =
  <Self, Name extends string, State, Command, Methods>(machine: Class<Self, Name, State, Command, Methods>) =>
  <E>(
    name: string,
    options: ClusterOptions,
    body: (cluster: TestCluster.Cluster<State, Command, Methods>) => Effect.Effect<void, E, Scope.Scope>
  ): void =>
    testOn(name, (seed) => TestCluster.make(machine, { ...options, seed }), body)

/** Declares a test on a cluster that runs `Journal`, a state machine that lists what it has applied. */
export const clusterTest = clusterTestOf(Journal)

/**
 * Declares a test on nodes that run the low-level `Raft` service instead of a state machine.
 * `cluster.local(nodeId)` is a node's service. Nothing takes the committed entries from its queue `applyCh`,
 * unless `options.app` does.
 */
export const serviceClusterTest = <E>(
  name: string,
  options: ServiceClusterOptions,
  body: (cluster: ServiceCluster.ServiceCluster) => Effect.Effect<void, E, Scope.Scope>
): void => testOn(name, (seed) => ServiceCluster.make({ ...options, seed }), body)

/** An `app` for {@link serviceClusterTest} that takes everything from `applyCh`, and discards it. */
export const drainApplyCh = Layer.effectDiscard(
  Raft.use(({ applyCh }) => Effect.forkScoped(Effect.forever(Queue.take(applyCh))))
)
