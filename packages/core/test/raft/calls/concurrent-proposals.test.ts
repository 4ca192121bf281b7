/**
 * Tests that each of many concurrent commands gets its own answer, or an error that tells the truth about it,
 * also when the leader fails.
 *
 * The nodes are real, and their network, disks and clock are simulated. `cluster.drive` runs an effect while
 * it lets virtual time pass, and fails if that takes longer than `within`. A call through `cluster.methods`
 * is made at one node, and is not retried in a session. `cluster.at` is the same, but drives the call.
 *
 * The state machine is `Journal`, a list of texts. The reply to `Append` is the new text's position, from 0.
 */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Result from "effect/Result"
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import { clusterTest, type JournalCluster } from "../../../../../tests/support/ClusterTest.ts"
import { specificOf } from "../../../src/RaftError.ts"

const wholeJournal = (all: ReadonlyArray<string>) => all

/** Appends a text through this node. The node is looked up only when the effect runs. */
const propose = (cluster: JournalCluster, nodeId: NodeId, text: string) =>
  Effect.suspend(() => cluster.methods(nodeId).Append({ text }))

/** Texts that all differ, so that each can be found in the journal. */
const newCommands = (count: number) => Array.from({ length: count }, (_, i) => `command ${i}`)

/** Waits until another node than `leader` leads. */
const awaitSuccessor = (cluster: JournalCluster, leader: NodeId) =>
  cluster.awaitLeader({ among: cluster.nodeIds.filter((nodeId) => nodeId !== leader) })

clusterTest(
  "fifty concurrent proposals get their own results, at the leader and at followers",
  { size: 3 },
  (cluster) =>
    Effect.gen(function* () {
      yield* cluster.awaitLeader()
      const commands = newCommands(50)
      const calls = commands.map((command, i) => propose(cluster, cluster.nodeIds[i % 3]!, command))
      const positions = yield* cluster.drive(Effect.all(calls, { concurrency: "unbounded" }))
      for (const nodeId of cluster.nodeIds) {
        const journal = yield* cluster.read(wholeJournal, nodeId)
        assert.deepStrictEqual(
          positions.map((position) => journal[position]),
          commands
        )
      }
    })
)

// With `notifyLost: false`, the network does not tell a node that a connection has broken.
clusterTest(
  "when the leader fails under load, every call ends and acknowledged commands remain",
  { size: 3, notifyLost: false },
  (cluster) =>
    Effect.gen(function* () {
      const oldLeader = yield* cluster.awaitLeader()

      // A command is proposed every 2 ms.
      const commands = newCommands(100)
      const calls = yield* Effect.forEach(commands, (command, i) =>
        propose(cluster, oldLeader, command).pipe(
          Effect.delay(i * 2),
          Effect.result,
          Effect.forkChild({ startImmediately: true })
        )
      )

      // After 51 of them, the leader is cut off until a successor has committed a command.
      yield* cluster.advance(101)
      cluster.network.isolate(oldLeader)
      yield* cluster.at(yield* awaitSuccessor(cluster, oldLeader)).Append({ text: "after" })
      cluster.network.rejoin(oldLeader)
      const results = yield* cluster.drive(Fiber.joinAll(calls))

      const journal = yield* cluster.read(wholeJournal, oldLeader)
      // A command that succeeded is at the position in its reply. One whose error says that it had no effect
      // is absent. One with an unknown outcome may be either.
      results.forEach((result, i) => {
        if (Result.isSuccess(result)) assert.strictEqual(journal[result.success], commands[i])
        else if (result.failure.outcome === "none") assert.notInclude(journal, commands[i])
      })
      assert.isAtLeast(results.filter(Result.isSuccess).length, 51, "the commands from before the failure")
      assert.strictEqual(new Set(journal).size, journal.length, "a command was applied twice")
    })
)

// With CheckQuorum, the isolated leader steps down by itself. Without it, it does so when it rejoins.
for (const checkQuorum of [true, false]) {
  clusterTest(
    `a hundred proposals at an isolated leader end within 1 s after the network heals (checkQuorum: ${checkQuorum})`,
    { size: 3, notifyLost: false, config: { checkQuorum } },
    (cluster) =>
      Effect.gen(function* () {
        const oldLeader = yield* cluster.awaitLeader()
        // A leader limits the estimated work in its log. From this command it learns that an `Append` is
        // cheap, so it appends all of the following ones.
        yield* cluster.at(oldLeader).Append({ text: "before" })
        cluster.network.isolate(oldLeader)
        const calls = yield* Effect.forEach(newCommands(100), (command) =>
          Effect.forkChild(Effect.flip(propose(cluster, oldLeader, command)), { startImmediately: true })
        )

        // A successor commits a command, and its log then replaces the old leader's hundred entries.
        yield* cluster.at(yield* awaitSuccessor(cluster, oldLeader)).Append({ text: "elsewhere" })
        cluster.network.rejoin(oldLeader)
        const errors = yield* cluster.drive(Fiber.joinAll(calls), { within: "1 second" })
        for (const { reason } of errors) assert.strictEqual(reason._tag, "OutcomeUnknown")
        assert.deepStrictEqual(yield* cluster.read(wholeJournal, oldLeader), ["before", "elsewhere"])
      })
  )
}

clusterTest("proposals after a shutdown fail without time passing", { size: 3 }, (cluster) =>
  Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader()
    yield* cluster.stop(leader)
    // The calls are not driven, so one that waited for a timer would never end.
    const errors = yield* Effect.forEach(newCommands(50), (command) =>
      Effect.flip(propose(cluster, leader, command))
    )
    assert.deepStrictEqual(
      new Set(errors.map(({ reason }) => specificOf(reason)._tag)),
      new Set(["ShuttingDown"])
    )
  })
)
