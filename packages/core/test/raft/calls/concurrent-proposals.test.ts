/**
 * From the log to the state machine and back to the caller: each of many concurrent commands gets its own
 * answer.
 */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Result from "effect/Result"
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import { clusterTest, type JournalCluster } from "../../../../../tests/support/ClusterTest.ts"
import { specificOf } from "../../../src/RaftError.ts"

const journal = (all: ReadonlyArray<string>) => all

const propose = (cluster: JournalCluster, nodeId: NodeId, text: string) =>
  Effect.suspend(() => cluster.methods(nodeId).Append({ text }))

const newCommands = (count: number) => Array.from({ length: count }, (_, i) => `command ${i}`)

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
      // A journal's reply is the place of the command.
      const places = yield* cluster.drive(Effect.all(calls, { concurrency: "unbounded" }))
      for (const nodeId of cluster.nodeIds) {
        const log = yield* cluster.read(journal, nodeId)
        assert.deepStrictEqual(
          places.map((place) => log[place]),
          commands
        )
      }
    })
)

clusterTest(
  "when the leader fails under load, every call ends and acknowledged commands remain",
  { size: 3, notifyLost: false },
  (cluster) =>
    Effect.gen(function* () {
      const first = yield* cluster.awaitLeader()
      const commands = newCommands(100)
      const calls = yield* Effect.forEach(commands, (command, i) =>
        propose(cluster, first, command).pipe(
          Effect.delay(i * 2),
          Effect.result,
          Effect.forkChild({ startImmediately: true })
        )
      )
      yield* cluster.advance(101)
      cluster.network.isolate(first)
      yield* cluster.at(yield* awaitSuccessor(cluster, first)).Append({ text: "after" })
      cluster.network.rejoin(first)
      const results = yield* cluster.drive(Fiber.joinAll(calls))

      const log = yield* cluster.read(journal, first)
      results.forEach((result, i) => {
        if (Result.isSuccess(result)) assert.strictEqual(log[result.success], commands[i])
        else if (result.failure.outcome === "none") assert.notInclude(log, commands[i])
      })
      assert.isAtLeast(results.filter(Result.isSuccess).length, 51)
      assert.strictEqual(new Set(log).size, log.length, "a command was applied twice")
    })
)

for (const checkQuorum of [true, false]) {
  clusterTest(
    `a hundred proposals at an isolated leader end within 1 s after the network heals (checkQuorum: ${checkQuorum})`,
    { size: 3, notifyLost: false, config: { checkQuorum } },
    (cluster) =>
      Effect.gen(function* () {
        const first = yield* cluster.awaitLeader()
        // Then the leader knows that these commands are cheap, and appends them all.
        yield* cluster.at(first).Append({ text: "before" })
        cluster.network.isolate(first)
        const calls = yield* Effect.forEach(newCommands(100), (command) =>
          Effect.forkChild(Effect.flip(propose(cluster, first, command)), { startImmediately: true })
        )
        yield* cluster.at(yield* awaitSuccessor(cluster, first)).Append({ text: "elsewhere" })
        cluster.network.rejoin(first)
        const errors = yield* cluster.drive(Fiber.joinAll(calls), { within: "1 second" })
        for (const { reason } of errors) assert.strictEqual(reason._tag, "OutcomeUnknown")
        assert.deepStrictEqual(yield* cluster.read(journal, first), ["before", "elsewhere"])
      })
  )
}

clusterTest("proposals after a shutdown fail without time passing", { size: 3 }, (cluster) =>
  Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader()
    yield* cluster.stop(leader)
    const errors = yield* Effect.forEach(newCommands(50), (command) =>
      Effect.flip(propose(cluster, leader, command))
    )
    assert.deepStrictEqual(
      new Set(errors.map(({ reason }) => specificOf(reason)._tag)),
      new Set(["ShuttingDown"])
    )
  })
)
