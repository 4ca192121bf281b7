/**
 * Tests the transfer of leadership (Ongaro's thesis, section 3.10), both on request and when a leader is
 * closed. The leader stops accepting commands, lets the target catch up, and tells it to start an election.
 *
 * The nodes are real, and run on a simulated network and simulated disks, in virtual time. The election
 * timeout is 500 ms, and the heartbeat interval is 100 ms. Most tests use the state machine `Journal`, a list
 * of texts. A call through `cluster.at` lets time pass until it ends. One through `cluster.methods` does not,
 * so a test forks it, or passes it to `cluster.drive`.
 */
import * as LinkFaults from "@effect-raft/testing/internal/network/LinkFaults"
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Result from "effect/Result"
import { clusterTest, serviceClusterTest } from "../../../../../tests/support/ClusterTest.ts"
import type { JournalCluster } from "../../../../../tests/support/ClusterTest.ts"
import { includesSlow } from "../../../../../tools/vitest/Scale.ts"

const othersOf = (cluster: Pick<JournalCluster, "nodeIds">, leader: string) =>
  cluster.nodeIds.filter((nodeId) => nodeId !== leader)

describe("a transfer that succeeds", () => {
  clusterTest(
    "the target of a transfer becomes the leader in much less than an election timeout",
    { size: 5 },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        yield* cluster.at().Append({ text: "before" })
        for (const to of othersOf(cluster, leader)) {
          const from = yield* cluster.awaitLeader()
          const nextLeader = yield* cluster.drive(cluster.node(from).transferLeadership({ to }), {
            within: "100 millis"
          })
          assert.strictEqual(nextLeader, to)
          yield* cluster.at(from).Append({ text: `led by ${to}` })
        }
        // There was one command at the beginning, and one after each of the four transfers.
        assert.lengthOf(yield* cluster.read((journal) => journal), 5)
      })
  )

  if (includesSlow)
    clusterTest(
      "a transfer that names no target makes a follower the leader, and no command is lost or refused",
      { size: 3 },
      (cluster) =>
        Effect.gen(function* () {
          const leader = yield* cluster.awaitLeader()
          // A caller sends one command per millisecond, and the transfer comes in the middle of that.
          const texts = Array.from({ length: 200 }, (_, i) => `${i}`)
          const appendAndPause = (text: string) =>
            Effect.andThen(cluster.methods(cluster.nodeIds[0]!).Append({ text }), Effect.sleep(1))
          const caller = yield* Effect.forkChild(Effect.forEach(texts, appendAndPause), {
            startImmediately: true
          })
          yield* cluster.advance("50 millis")
          const nextLeader = yield* cluster.drive(cluster.node(leader).transferLeadership())
          assert.notStrictEqual(nextLeader, leader)
          yield* cluster.drive(Fiber.join(caller))
          assert.lengthOf(yield* cluster.read((journal) => journal), texts.length)
        })
    )

  // On slow disks, the target needs long to store its vote. If the leader gave up the transfer meanwhile, it
  // would accept commands again and then be deposed. Those commands would fail, because without a session
  // they cannot safely be retried. The four times begin the transfer at different points of a write.
  if (includesSlow)
    for (const startMillis of [1000, 1111, 1222, 1333])
      clusterTest(
        `on disks that take 200 ms, commands without a session all succeed during a transfer that begins at ${startMillis} ms`,
        {
          size: 3,
          network: LinkFaults.resolve({ requestDelay: [35, 35], replyDelay: [35, 35], inOrder: true })
        },
        Effect.fnUntraced(function* (cluster) {
          const leader = yield* cluster.awaitLeader()
          for (const nodeId of cluster.nodeIds)
            yield* cluster.disk.setWriteLatency(cluster.ownerOf(nodeId), 200)

          // The callers start 6 ms apart, and each pauses for 100 ms before each of its commands.
          const callerCount = 16
          const commandsPerCaller = 6
          const write = Effect.delay(cluster.methods(leader).Append({ text: "x" }), 100)
          const runCaller = (callerNumber: number) =>
            Effect.delay(Effect.replicateEffect(write, commandsPerCaller), 6 * callerNumber)
          const callerNumbers = Array.from({ length: callerCount }, (_, callerNumber) => callerNumber)
          const callers = yield* Effect.forkChild(
            Effect.forEach(callerNumbers, runCaller, { concurrency: "unbounded" })
          )

          yield* cluster.advance(startMillis)
          yield* cluster.drive(cluster.node(leader).transferLeadership({ to: othersOf(cluster, leader)[0]! }))
          yield* cluster.drive(Fiber.join(callers), { within: "10 seconds" })
          assert.lengthOf(yield* cluster.read((journal) => journal), callerCount * commandsPerCaller)
        })
      )
})

describe("a transfer that cannot succeed", () => {
  clusterTest(
    "a transfer to a stopped node is abandoned within an election timeout, and commands continue",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const [dead, alive] = othersOf(cluster, leader)
        yield* cluster.kill(dead!)
        const transfer = yield* Effect.forkChild(
          Effect.result(cluster.node(leader).transferLeadership({ to: dead! })),
          { startImmediately: true }
        )
        yield* cluster.advance("20 millis")
        assert.strictEqual((yield* cluster.node(leader).status).transferTo, dead)

        // While that transfer is under way, another one is refused, and a command waits.
        const refusal = yield* cluster.drive(
          Effect.flip(cluster.node(leader).transferLeadership({ to: alive! }))
        )
        assert.strictEqual(refusal.reason._tag, "TransferFailed")
        assert.strictEqual(refusal.outcome, "none")
        assert.strictEqual(refusal.isRetryable, true)
        const command = yield* Effect.forkChild(cluster.methods(leader).Append({ text: "meanwhile" }), {
          startImmediately: true
        })

        // The leader gives up, and then accepts the command.
        const outcome = yield* cluster.drive(Fiber.join(transfer), { within: "500 millis" })
        assert(Result.isFailure(outcome))
        assert.strictEqual(outcome.failure.reason._tag, "TransferFailed")
        yield* cluster.drive(Fiber.join(command), { within: "50 millis" })
        assert.deepStrictEqual(cluster.leaders(), [leader])
      })
  )

  // These nodes run the low-level `Raft` service. Its `start` appends a command, and does not wait for a
  // transfer to end. Its error `NotLeader` names the target as the leader.
  serviceClusterTest(
    "during a transfer, Raft.start fails with NotLeader, which names the target",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const [dead] = othersOf(cluster, leader)
        // The target is down, so that the transfer is still under way when `start` is called.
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
      // The limit is an election timeout and a heartbeat interval.
      const outcome = yield* cluster.drive(
        Effect.result(cluster.node(leader).transferLeadership({ to: lagging! })),
        { within: "600 millis" }
      )
      assert(Result.isFailure(outcome))
      assert.strictEqual(outcome.failure.reason._tag, "TransferFailed")
      yield* cluster.at(leader).Append({ text: "after" })
    })
  )

  clusterTest("a follower refuses a transfer and names the leader", { size: 3 }, (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const [other] = othersOf(cluster, leader)
      const error = yield* Effect.flip(cluster.drive(cluster.node(other!).transferLeadership()))
      assert(error._tag === "RaftError")
      assert.deepInclude(error.reason, { _tag: "NotLeader", leader })
    })
  )
})

describe("closing a leader", () => {
  clusterTest(
    "a leader that is closed first transfers its leadership, so that the others need no election timeout",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        yield* cluster.at(leader).Append({ text: "before" })
        yield* cluster.stop(leader)
        const nextLeader = yield* cluster.awaitLeader({
          within: "20 millis",
          among: othersOf(cluster, leader)
        })
        yield* cluster.at(nextLeader).Append({ text: "after" })
      })
  )

  clusterTest("an isolated leader closes within an election timeout", { size: 3 }, (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      cluster.network.isolate(leader)
      // It tries to transfer its leadership first, and must give that up.
      yield* cluster.drive(cluster.stop(leader), { within: "505 millis" })
    })
  )

  clusterTest("the only node of a cluster closes immediately", { size: 1 }, (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      yield* cluster.drive(cluster.stop(leader), { within: "10 millis" })
    })
  )
})
