/**
 * Every waiting call ends with its value, or with a reason that says whether the command may have taken
 * effect. Interrupted callers leave nothing behind.
 */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Scheduler from "effect/Scheduler"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { type AnyRaftError, specificOf } from "../../../src/RaftError.ts"
import * as StateMachine from "../../../src/StateMachine.ts"
import * as Transition from "../../../src/internal/raft/consensus/Transition.ts"
import * as LogIndex from "../../../src/internal/raft/model/LogIndex.ts"
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import {
  clusterTest,
  clusterTestOf,
  type JournalCluster,
  serviceClusterTest
} from "../../../../../tests/support/ClusterTest.ts"
import { includesSlow } from "../../../../../tools/vitest/Scale.ts"

const firstIndex = LogIndex.plus(LogIndex.zero, 1)

/** How a call ended: a reason's tag, or "value". */
const ending = <A>(call: Effect.Effect<A, AnyRaftError>): Effect.Effect<string> =>
  Effect.match(call, { onFailure: (error) => specificOf(error.reason)._tag, onSuccess: () => "value" })

type Calls = Readonly<Record<"propose" | "read" | "committed" | "changes", Fiber.Fiber<string>>>

/** One waiting call of each kind. */
const callsAt = (cluster: JournalCluster, nodeId: NodeId) =>
  Effect.gen(function* () {
    const node = cluster.node(nodeId)
    const start = <A>(call: Effect.Effect<A, AnyRaftError>) =>
      Effect.forkChild(ending(call), { startImmediately: true })
    return {
      propose: yield* start(cluster.methods(node.nodeId).Append({ text: "waiting" })),
      read: yield* start(node.read((journal) => journal.length)),
      committed: yield* start(Stream.runDrain(node.committed({ from: firstIndex }))),
      changes: yield* start(Stream.runDrain(node.statusChanges))
    } satisfies Calls
  })

const endings = (calls: Calls): Readonly<Record<string, string>> =>
  Object.fromEntries(
    Object.entries(calls).map(([name, fiber]) => {
      const exit = fiber.pollUnsafe()
      return [name, exit === undefined ? "waits" : exit._tag === "Success" ? exit.value : "died"]
    })
  )

/** A leader without connections, so that its calls have to wait. */
const isolatedLeader = (cluster: JournalCluster) =>
  Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader()
    yield* cluster.at(leader).Append({ text: "before" })
    cluster.network.isolate(leader)
    return leader
  })

clusterTest("shutdown answers every call, without time passing", { size: 3 }, (cluster) =>
  Effect.gen(function* () {
    const leader = yield* isolatedLeader(cluster)
    const calls = yield* callsAt(cluster, leader)
    yield* cluster.advance("10 millis")
    assert.deepStrictEqual(new Set(Object.values(endings(calls))), new Set(["waits"]))
    yield* cluster.stop(leader)
    yield* cluster.advance("1 millis")
    assert.deepStrictEqual(endings(calls), {
      propose: "OutcomeUnknown",
      read: "ShuttingDown",
      committed: "ShuttingDown",
      changes: "value"
    })
  })
)

serviceClusterTest(
  "a caller that stops the node when its command is in the log does not make the others of its turn fail",
  { size: 1 },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const start = cluster.local(leader).start(Uint8Array.of(1))
      yield* Effect.forkChild(Effect.andThen(start, cluster.stop(leader)), { startImmediately: true })
      const other = yield* Effect.forkChild(ending(start), { startImmediately: true })
      yield* cluster.advance("1 millis")
      // The command is in the log, and an error of `start` would say that it is not.
      assert.strictEqual(yield* Fiber.join(other), "value")
    })
)

serviceClusterTest("after a disk has failed, start fails with StorageFailure", { size: 1 }, (cluster) =>
  Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader()
    const { failure, start } = cluster.local(leader)
    yield* cluster.disk.failNextWrite(cluster.ownerOf(leader))
    yield* start(Uint8Array.of(1))
    assert.strictEqual(yield* cluster.drive(ending(failure)), "StorageFailure")
    assert.strictEqual(yield* ending(start(Uint8Array.of(2))), "StorageFailure")
  })
)

clusterTest("a crash answers every call, without time passing", { size: 3 }, (cluster) =>
  Effect.gen(function* () {
    const leader = yield* isolatedLeader(cluster)
    const calls = yield* callsAt(cluster, leader)
    yield* cluster.advance("10 millis")
    yield* cluster.kill(leader)
    yield* cluster.advance("1 millis")
    assert.deepStrictEqual(endings(calls), {
      propose: "OutcomeUnknown",
      read: "ShuttingDown",
      committed: "ShuttingDown",
      changes: "value"
    })
  })
)

clusterTest("a failed disk ends every call with StorageFailure", { size: 3 }, (cluster) =>
  Effect.gen(function* () {
    const leader = yield* isolatedLeader(cluster)
    yield* cluster.disk.failNextWrite(cluster.ownerOf(leader))
    const calls = yield* callsAt(cluster, leader)
    yield* cluster.advance("1 millis")
    assert.deepStrictEqual(endings(calls), {
      // It was in the log, and may even be on the disk.
      propose: "OutcomeUnknown",
      read: "StorageFailure",
      committed: "StorageFailure",
      changes: "StorageFailure"
    })
    const node = cluster.node(leader)
    assert.strictEqual(yield* ending(node.failure), "StorageFailure")
    for (const call of [
      cluster.methods(node.nodeId).Append({ text: "late" }),
      node.read((journal) => journal.length)
    ]) {
      assert.strictEqual(yield* ending(Effect.asVoid<unknown, AnyRaftError, never>(call)), "StorageFailure")
    }
  })
)

clusterTest(
  "a membership change that other nodes may have ends with OutcomeUnknown if the leader's disk fails",
  { size: 3 },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const removed = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
      yield* cluster.disk.failNextWrite(cluster.ownerOf(leader))
      const change = cluster.node(leader).changeMembership({ _tag: "Remove", nodeId: removed })
      assert.strictEqual(yield* cluster.drive(ending(change)), "OutcomeUnknown")
    })
)

clusterTest(
  "a leader that steps down ends proposals with OutcomeUnknown, and reads wait for the new leader",
  { size: 3 },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* isolatedLeader(cluster)
      const calls = yield* callsAt(cluster, leader)
      yield* cluster.advance("700 millis")
      assert.deepStrictEqual(endings(calls), {
        propose: "OutcomeUnknown",
        read: "waits",
        committed: "waits",
        changes: "waits"
      })
      cluster.network.rejoin(leader)
      yield* cluster.awaitLeader()
      yield* cluster.advance("200 millis")
      assert.strictEqual(endings(calls)["read"], "value")
    })
)

/** The default request timeout, with some time for the node to notice it. */
const requestTimeout = "3005 millis"

clusterTest(
  "a proposal on a leader whose followers cannot write ends after the request timeout",
  { size: 3 },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      for (const nodeId of cluster.nodeIds)
        if (nodeId !== leader) yield* cluster.disk.hang(cluster.ownerOf(nodeId))
      const call = cluster.methods(leader).Append({ text: "x" })
      const error = yield* cluster.drive(Effect.flip(call), { within: requestTimeout })
      assert.deepInclude(error.reason, { _tag: "OutcomeUnknown", index: LogIndex.plus(firstIndex, 1) })
      assert.deepStrictEqual(cluster.leaders(), [leader])
      assert.deepStrictEqual(cluster.local(leader).running.waiting(), {
        queued: 0,
        proposals: 0,
        reads: 0,
        forwarded: 0
      })
    })
)

clusterTest(
  "a proposal on an isolated leader without CheckQuorum ends after the request timeout",
  { size: 3, config: { checkQuorum: false } },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* isolatedLeader(cluster)
      const call = ending(cluster.methods(leader).Append({ text: "x" }))
      assert.strictEqual(yield* cluster.drive(call, { within: requestTimeout }), "OutcomeUnknown")
      assert.strictEqual(cluster.state(leader).role._tag, "Leader")
    })
)

clusterTest(
  "a command whose entry was replaced by another leader's no-op ends with OutcomeUnknown",
  { size: 3, config: { checkQuorum: false } },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* isolatedLeader(cluster)
      const call = yield* Effect.forkChild(ending(cluster.methods(leader).Append({ text: "x" })), {
        startImmediately: true
      })
      yield* cluster.awaitLeader({ among: cluster.nodeIds.filter((nodeId) => nodeId !== leader) })
      cluster.network.rejoin(leader)
      yield* cluster.awaitLeader()
      yield* cluster.advance("200 millis")
      assert.strictEqual(call.pollUnsafe() && (yield* Fiber.join(call)), "OutcomeUnknown")
    })
)

/** Not a Schema, so that an exception of the handler stops the node. */
const oneByte: StateMachine.Structure<number> = {
  snapshot: (length) => [Uint8Array.of(length)],
  restore: () => {
    let length = 0
    return { add: ([byte]) => void (length = byte!), finish: () => length }
  }
}

/** A machine that changes its state in place, so that its state is unknown after an exception. */
class Fuse extends StateMachine.Service<Fuse>()("test/Fuse", {
  state: oneByte,
  initial: () => 3,
  commands: {
    Add: {
      payload: { by: Schema.Int },
      success: Schema.Int,
      apply: (length, { by }) => {
        if (length === by) throw new Error("it blew up")
        return { state: length - by, success: length - by }
      }
    }
  }
}) {}

clusterTestOf(Fuse)("a state machine that fails ends every call", { size: 3 }, (cluster) =>
  Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader()
    yield* cluster.expectFailure("MachineFailure")
    const node = cluster.node(leader)
    const calls = yield* Effect.forEach([1, 1, 1, 1], (by) =>
      Effect.forkChild(ending(cluster.methods(leader).Add({ by })), { startImmediately: true })
    )
    yield* cluster.until("all calls end", () => calls.every((call) => call.pollUnsafe() !== undefined), {
      within: "50 millis"
    })
    // The first two were applied; the third made the machine fail, with the fourth behind it.
    assert.deepStrictEqual(yield* Fiber.joinAll(calls), [
      "value",
      "value",
      "OutcomeUnknown",
      "OutcomeUnknown"
    ])
    assert.strictEqual(yield* ending(node.failure), "MachineFailure")
    assert.strictEqual(yield* ending(cluster.methods(node.nodeId).Add({ by: 1 })), "MachineFailure")
  })
)

let hasBrokenRules = false

clusterTest(
  "a failed assertion ends every call, including those of the same turn",
  {
    size: 3,
    rules: (state, event, context) => {
      if (hasBrokenRules) throw new Error("an assertion that does not hold")
      return Transition.apply(state, event, context)
    }
  },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const follower = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
      const calls = yield* callsAt(cluster, leader)
      yield* cluster.expectFailure("InvariantBroken")
      hasBrokenRules = true
      cluster.network.inject(follower, leader, { _tag: "StaleTerm", term: cluster.state(leader).currentTerm })
      yield* cluster.advance("1 millis")
      assert.include(["InvariantBroken", "OutcomeUnknown"], endings(calls)["propose"])
      assert.deepInclude(endings(calls), {
        read: "InvariantBroken",
        committed: "InvariantBroken",
        changes: "InvariantBroken"
      })
    })
)

clusterTest("a forwarded proposal ends with the node that waits for it", { size: 3 }, (cluster) =>
  Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader()
    const follower = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
    cluster.network.cut({ from: leader, to: follower })
    const call = yield* Effect.forkChild(ending(cluster.methods(follower).Append({ text: "x" })), {
      startImmediately: true
    })
    yield* cluster.advance("10 millis")
    assert.isUndefined(call.pollUnsafe())
    yield* cluster.stop(follower)
    assert.strictEqual(yield* Fiber.join(call), "OutcomeUnknown")
  })
)

if (includesSlow)
  clusterTest("a proposal that is about to be forwarded ends with its node", { size: 3 }, (cluster) =>
    Effect.gen(function* () {
      for (let steps = 3; steps <= 8; steps++) {
        const leader = yield* cluster.awaitLeader()
        const follower = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
        yield* cluster.at(follower).Append({ text: "before" })
        const preempted = Effect.provideService(Scheduler.MaxOpsBeforeYield, steps)
        // One after the other, so that the node stops between any two steps of a call.
        const calls = yield* Effect.forEach(
          Array.from({ length: 30 }, (_, times) => Effect.repeat(Effect.yieldNow, { times })),
          (delay) =>
            Effect.forkChild(
              Effect.andThen(delay, preempted(ending(cluster.methods(follower).Append({ text: "x" }))))
            )
        )
        yield* Effect.repeat(Effect.yieldNow, { times: 15 })
        yield* preempted(cluster.stop(follower))
        yield* cluster.until("all calls end", () => calls.every((call) => call.pollUnsafe() !== undefined), {
          within: "100 millis"
        })
        yield* cluster.start(follower)
      }
    })
  )

clusterTest("a call that waits for a leader ends with its node", { size: 3 }, (cluster) =>
  Effect.gen(function* () {
    const nodeId = cluster.nodeIds[0]!
    const node = cluster.node(nodeId)
    const calls = yield* Effect.forEach(
      [cluster.methods(node.nodeId).Append({ text: "x" }), node.read((journal) => journal.length)],
      (call) => Effect.forkChild(ending(call), { startImmediately: true })
    )
    yield* cluster.stop(nodeId)
    assert.deepStrictEqual(yield* Fiber.joinAll(calls), ["ShuttingDown", "ShuttingDown"])
  })
)

clusterTest("interrupting a caller before its turn cancels the command", { size: 1 }, (cluster) =>
  Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader()
    const call = yield* Effect.forkChild(cluster.methods(leader).Append({ text: "never" }), {
      startImmediately: true
    })
    yield* Fiber.interrupt(call)
    yield* cluster.at(leader).Append({ text: "x" })
    assert.deepStrictEqual(yield* cluster.read((journal) => journal), ["x"])
  })
)

clusterTest(
  "interrupting a caller later does not cancel the command or change other answers",
  { size: 3 },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      for (const nodeId of cluster.nodeIds) yield* cluster.disk.hang(cluster.ownerOf(nodeId))
      const [first, second] = yield* Effect.forEach(["first", "second"], (command) =>
        Effect.forkChild(cluster.methods(leader).Append({ text: command }), { startImmediately: true })
      ) as Effect.Effect<[Fiber.Fiber<number, AnyRaftError>, Fiber.Fiber<number, AnyRaftError>]>
      yield* cluster.advance("10 millis")
      yield* Fiber.interrupt(first)
      for (const nodeId of cluster.nodeIds) yield* cluster.disk.release(cluster.ownerOf(nodeId))
      assert.strictEqual(yield* cluster.drive(Fiber.join(second)), 1)
      assert.deepStrictEqual(yield* cluster.read((journal) => journal), ["first", "second"])
    })
)

clusterTest("an interrupted read is dropped after the request timeout", { size: 3 }, (cluster) =>
  Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader()
    const follower = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
    yield* cluster.at(follower).Append({ text: "x" })
    // The follower receives the leader's messages, but its requests are lost.
    cluster.network.cut({ from: follower, to: leader })
    const read = yield* Effect.forkChild(
      cluster.node(follower).read((journal) => journal.length),
      {
        startImmediately: true
      }
    )
    yield* cluster.advance("50 millis")
    const waiting = () => {
      const { role } = cluster.state(follower)
      return role._tag === "Follower" ? role.reads.length : 0
    }
    assert.strictEqual(waiting(), 1)
    yield* Fiber.interrupt(read)
    yield* cluster.advance("3100 millis")
    assert.strictEqual(waiting(), 0)
  })
)
