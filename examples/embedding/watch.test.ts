import { Effect, Layer } from "effect"
import { RaftNode } from "@effect-raft/core/RaftNode"
import { RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import { Counter } from "./Counter.ts"
import { followLeader, report, whileUpToDate } from "./watch.ts"

it.effect("after a failover, the other nodes are told the new leader", () =>
  Effect.gen(function* () {
    // For each node, the last leader that `followLeader` has reported there.
    const leaders = new Map<string, string | null>()
    const app = Layer.unwrap(
      RaftNode.useSync(({ nodeId }) =>
        followLeader((leader) => Effect.sync(() => leaders.set(nodeId, leader)))
      )
    )
    const cluster = yield* RaftTest.make(Counter, { size: 3, app })
    const oldLeader = yield* cluster.awaitLeader()
    yield* cluster.kill(oldLeader)
    const newLeader = yield* cluster.awaitLeader()
    const others = cluster.nodeIds.filter((nodeId) => nodeId !== oldLeader)
    yield* cluster.until("both know the new leader", () =>
      others.every((nodeId) => leaders.get(nodeId) === newLeader)
    )
  })
)

it.effect("a report on a follower includes a write that the follower missed while it was isolated", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Counter, { size: 3 })
    const leader = yield* cluster.awaitLeader()
    const follower = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
    yield* cluster.isolate(follower)
    yield* cluster.at(Counter, leader).Increment({ by: 2 })
    yield* cluster.heal
    const reportOnFollower = report.pipe(
      Effect.provideService(RaftNode, cluster.node(follower)),
      Effect.provideService(Counter, cluster.at(Counter, follower))
    )
    assert.strictEqual(yield* cluster.drive(reportOnFollower), 2)
  })
)

it.effect("the work of an isolated node stops, and starts again when the network heals", () =>
  Effect.gen(function* () {
    // The ids of the nodes on which `work` is running.
    const working = new Set<string>()
    const work = RaftNode.use(({ nodeId }) =>
      Effect.sync(() => working.add(nodeId)).pipe(
        Effect.andThen(Effect.never),
        Effect.ensuring(Effect.sync(() => working.delete(nodeId)))
      )
    )
    const app = Layer.effectDiscard(Effect.forkScoped(whileUpToDate(work)))
    const cluster = yield* RaftTest.make(Counter, { size: 3, app })
    yield* cluster.until("all nodes work", () => working.size === 3)
    yield* cluster.isolate("n1")
    yield* cluster.until("n1 has stopped", () => !working.has("n1"))
    yield* cluster.heal
    yield* cluster.until("all nodes work again", () => working.size === 3)
  })
)
