/** Leadership transfer in clusters (thesis, section 3.10). */
import * as LinkFaults from "@effect-raft/testing/internal/network/LinkFaults"
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Result from "effect/Result"
import { clusterTest, serviceClusterTest } from "../../../../../tests/support/ClusterTest.ts"
import type { JournalCluster } from "../../../../../tests/support/ClusterTest.ts"
import { includesSlow } from "../../../../../tools/vitest/Scale.ts"

const othersOf = (cluster: Pick<JournalCluster, "nodeIds">, leader: string) =>
  cluster.nodeIds.filter((nodeId) => nodeId !== leader)

clusterTest(
  "the requested node becomes leader in much less than an election timeout",
  { size: 5 },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      yield* cluster.at().Append({ text: "before" })
      for (const to of othersOf(cluster, leader)) {
        const from = yield* cluster.awaitLeader()
        const next = yield* cluster.drive(cluster.node(from).transferLeadership({ to }), {
          within: "100 millis"
        })
        assert.strictEqual(next, to)
        yield* cluster.at(from).Append({ text: `led by ${to}` })
      }
      assert.lengthOf(yield* cluster.read((journal) => journal), 5)
    })
)

if (includesSlow)
  clusterTest(
    "without a requested node a follower becomes leader, and no command is lost or refused",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const busy = yield* Effect.forkChild(
          Effect.forEach(
            Array.from({ length: 200 }, (_, i) => `${i}`),
            (command) =>
              Effect.andThen(cluster.methods(cluster.nodeIds[0]!).Append({ text: command }), Effect.sleep(1))
          ),
          { startImmediately: true }
        )
        yield* cluster.advance("50 millis")
        const next = yield* cluster.drive(cluster.node(leader).transferLeadership())
        assert.notStrictEqual(next, leader)
        yield* cluster.drive(Fiber.join(busy))
        assert.lengthOf(yield* cluster.read((journal) => journal), 200)
      })
  )

clusterTest(
  "a transfer to a stopped node is abandoned within an election timeout, and commands continue",
  { size: 3 },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const [dead] = othersOf(cluster, leader)
      yield* cluster.kill(dead!)
      const handing = yield* Effect.forkChild(
        Effect.result(cluster.node(leader).transferLeadership({ to: dead! })),
        { startImmediately: true }
      )
      yield* cluster.advance("20 millis")
      assert.strictEqual((yield* cluster.node(leader).status).transferTo, dead)
      const second = yield* cluster.drive(
        Effect.flip(cluster.node(leader).transferLeadership({ to: othersOf(cluster, leader)[1]! }))
      )
      assert.deepStrictEqual(
        [second.reason._tag, second.outcome, second.isRetryable],
        ["TransferFailed", "none", true]
      )
      const waiting = yield* Effect.forkChild(cluster.methods(leader).Append({ text: "meanwhile" }), {
        startImmediately: true
      })
      const outcome = yield* cluster.drive(Fiber.join(handing), { within: "500 millis" })
      assert.isTrue(Result.isFailure(outcome) && outcome.failure.reason._tag === "TransferFailed")
      yield* cluster.drive(Fiber.join(waiting), { within: "50 millis" })
      assert.deepStrictEqual(cluster.leaders(), [leader])
    })
)

if (includesSlow)
  for (const startMillis of [1000, 1111, 1222, 1333])
    clusterTest(
      `a transfer after ${startMillis} ms of writes to disks that take 200 ms fails no command without a session`,
      {
        size: 3,
        network: LinkFaults.resolve({ requestDelay: [35, 35], replyDelay: [35, 35], inOrder: true })
      },
      Effect.fnUntraced(function* (cluster) {
        const leader = yield* cluster.awaitLeader()
        for (const nodeId of cluster.nodeIds)
          yield* cluster.disk.setWriteLatency(cluster.ownerOf(nodeId), 200)
        const write = Effect.delay(cluster.methods(leader).Append({ text: "x" }), 100)
        const caller = (at: number) => Effect.delay(Effect.replicateEffect(write, 6), 6 * at)
        const callers = yield* Effect.forkChild(
          Effect.forEach(Array.from({ length: 16 }), (_, at) => caller(at), { concurrency: "unbounded" })
        )
        yield* cluster.advance(startMillis)
        yield* cluster.drive(cluster.node(leader).transferLeadership({ to: othersOf(cluster, leader)[0]! }))
        yield* cluster.drive(Fiber.join(callers), { within: "10 seconds" })
        assert.lengthOf(yield* cluster.read((journal) => journal), 96)
      })
    )

serviceClusterTest("start during a transfer fails with the target of the transfer", { size: 3 }, (cluster) =>
  Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader()
    const [dead] = othersOf(cluster, leader)
    yield* cluster.kill(dead!)
    yield* Effect.forkChild(Effect.exit(cluster.local(leader).transferLeadership({ to: dead! })), {
      startImmediately: true
    })
    yield* cluster.advance("20 millis")
    const error = yield* Effect.flip(cluster.local(leader).start(Uint8Array.of(1)))
    assert.deepInclude(error.reason, { _tag: "NotLeader", leader: dead! })
    assert.strictEqual(error.message, `This node is transferring its leadership to ${dead}`)
  })
)

clusterTest("a transfer to a node that lags too far is abandoned", { size: 3 }, (cluster) =>
  Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader()
    const [lagging] = othersOf(cluster, leader)
    cluster.network.cut({ from: leader, to: lagging! })
    yield* cluster.at(leader).Append({ text: "it does not hear" })
    const outcome = yield* cluster.drive(
      Effect.result(cluster.node(leader).transferLeadership({ to: lagging! })),
      { within: "600 millis" }
    )
    assert.isTrue(Result.isFailure(outcome) && outcome.failure.reason._tag === "TransferFailed")
    yield* cluster.at(leader).Append({ text: "after" })
  })
)

clusterTest(
  "a leader that is closed first transfers its leadership, so that the others need no election timeout",
  { size: 3 },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      yield* cluster.at(leader).Append({ text: "before" })
      yield* cluster.stop(leader)
      const next = yield* cluster.awaitLeader({ within: "20 millis", among: othersOf(cluster, leader) })
      yield* cluster.at(next).Append({ text: "after" })
    })
)

clusterTest("an isolated leader closes within an election timeout", { size: 3 }, (cluster) =>
  Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader()
    cluster.network.isolate(leader)
    yield* cluster.drive(cluster.stop(leader), { within: "505 millis" })
  })
)

clusterTest("the only node of a cluster closes immediately", { size: 1 }, (cluster) =>
  Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader()
    yield* cluster.drive(cluster.stop(leader), { within: "10 millis" })
  })
)

clusterTest("a follower refuses a transfer and names the leader", { size: 3 }, (cluster) =>
  Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader()
    const [other] = othersOf(cluster, leader)
    const error = yield* Effect.flip(cluster.drive(cluster.node(other!).transferLeadership()))
    assert.isTrue(
      error._tag === "RaftError" && error.reason._tag === "NotLeader" && error.reason.leader === leader
    )
  })
)
