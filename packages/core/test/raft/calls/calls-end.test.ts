/**
 * Tests that no call waits forever, whatever happens to its node. Each call ends with its value, or with a
 * reason that says whether its command may have taken effect. Interrupted callers leave nothing behind.
 *
 * The nodes are real, and their network, disks and clock are simulated. `cluster.drive` runs an effect while
 * it lets virtual time pass, and fails if that takes longer than `within`. A call through `cluster.methods`
 * is made at one node, and is not retried in a session. `cluster.at` is the same, but drives the call.
 *
 * Unless a test says otherwise, the state machine is `Journal`, a list of texts. A `serviceClusterTest` has
 * no state machine. It uses the low-level `Raft` service, whose `start` returns once a command is in the
 * log.
 *
 * A _turn_ is one synchronous step of a node, in which it handles all the events that are waiting for it.
 */
import { assert, describe } from "@effect/vitest"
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

/** Runs a call, and returns how it has ended: "value" if it succeeded, and otherwise its reason's tag. */
const endingOf = <A>(call: Effect.Effect<A, AnyRaftError>): Effect.Effect<string> =>
  Effect.match(call, { onFailure: (error) => specificOf(error.reason)._tag, onSuccess: () => "value" })

/** Starts a call in the background, and returns its fiber once the call has run up to its first wait. */
const fork = <A, E>(call: Effect.Effect<A, E>) => Effect.forkChild(call, { startImmediately: true })

const haveAllEnded = (calls: ReadonlyArray<Fiber.Fiber<string>>) =>
  calls.every((call) => call.pollUnsafe() !== undefined)

type Calls = Readonly<Record<"propose" | "read" | "committed" | "changes", Fiber.Fiber<string>>>

/**
 * Starts one call of each kind at a node: a command, a read, the stream of committed commands, and the stream
 * of status changes. Each fiber returns the `endingOf` its call. For a stream, "value" means that it has
 * ended without an error.
 */
const startCallsAt = (cluster: JournalCluster, nodeId: NodeId) =>
  Effect.gen(function* () {
    const node = cluster.node(nodeId)
    const start = <A>(call: Effect.Effect<A, AnyRaftError>) => fork(endingOf(call))
    return {
      propose: yield* start(cluster.methods(nodeId).Append({ text: "waiting" })),
      read: yield* start(node.read((journal) => journal.length)),
      committed: yield* start(Stream.runDrain(node.committed({ from: firstIndex }))),
      changes: yield* start(Stream.runDrain(node.statusChanges))
    } satisfies Calls
  })

/** How the call in this fiber has ended by now, or "waits" if it has not. */
const endingSoFar = (call: Fiber.Fiber<string>): string => {
  const exit = call.pollUnsafe()
  if (exit === undefined) return "waits"
  return exit._tag === "Success" ? exit.value : "died"
}

const endingsSoFar = (calls: Calls): Readonly<Record<string, string>> =>
  Object.fromEntries(Object.entries(calls).map(([name, call]) => [name, endingSoFar(call)]))

/** Elects a leader, commits one command, and cuts the leader off, so that its next calls have to wait. */
const electAndIsolateLeader = (cluster: JournalCluster) =>
  Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader()
    yield* cluster.at(leader).Append({ text: "before" })
    cluster.network.isolate(leader)
    return leader
  })

/** The default request timeout of 3 seconds, plus some time for the node to notice that it has passed. */
const justOverRequestTimeout = "3005 millis"

/**
 * Stores a number as one byte. A state that is described like this, and not by a Schema, may be changed in
 * place. So it is unknown after an exception in a handler, and the exception stops the node.
 */
const oneByte: StateMachine.Structure<number> = {
  snapshot: (length) => [Uint8Array.of(length)],
  restore: () => {
    let length = 0
    return {
      add: ([byte]) => {
        length = byte!
      },
      finish: () => length
    }
  }
}

/** A fuse of length 3. `Add` shortens it, and throws when nothing would be left, which stops the node. */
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

/**
 * Wraps Raft's _rules_, the pure function that handles each event. After `break`, they throw as they do when
 * one of their assertions fails.
 */
const makeBreakableRules = () => {
  let isBroken = false
  const apply: typeof Transition.apply = (state, event, context) => {
    if (isBroken) throw new Error("an assertion that does not hold")
    return Transition.apply(state, event, context)
  }
  return {
    apply,
    break: () => {
      isBroken = true
    }
  }
}

/** Lets the other fibers run, by yielding once and then `times` more times. */
const yieldAgain = (times: number) => Effect.repeat(Effect.yieldNow, { times })

describe("a node that stops or crashes", () => {
  clusterTest("when a node shuts down, all its waiting calls end at once", { size: 3 }, (cluster) =>
    Effect.gen(function* () {
      const leader = yield* electAndIsolateLeader(cluster)
      const calls = yield* startCallsAt(cluster, leader)
      yield* cluster.advance("10 millis")
      assert.deepStrictEqual(new Set(Object.values(endingsSoFar(calls))), new Set(["waits"]))

      yield* cluster.stop(leader)
      // This lets the callers' fibers run. It is far too short for any timeout.
      yield* cluster.advance("1 millis")
      assert.deepStrictEqual(endingsSoFar(calls), {
        propose: "OutcomeUnknown",
        read: "ShuttingDown",
        committed: "ShuttingDown",
        changes: "value"
      })
    })
  )

  clusterTest("when a node crashes, all its waiting calls end at once", { size: 3 }, (cluster) =>
    Effect.gen(function* () {
      const leader = yield* electAndIsolateLeader(cluster)
      const calls = yield* startCallsAt(cluster, leader)
      yield* cluster.advance("10 millis")
      yield* cluster.kill(leader)
      yield* cluster.advance("1 millis")
      assert.deepStrictEqual(endingsSoFar(calls), {
        propose: "OutcomeUnknown",
        read: "ShuttingDown",
        committed: "ShuttingDown",
        changes: "value"
      })
    })
  )

  // Two commands are appended in the same turn, and their callers are answered one after the other. The first
  // caller reacts by stopping the node at once, before the second has been answered.
  serviceClusterTest(
    "start succeeds once its command is in the log, even if another caller of the same turn stops the node",
    { size: 1 },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const start = cluster.local(leader).start(Uint8Array.of(1))
        yield* fork(Effect.andThen(start, cluster.stop(leader)))
        const other = yield* fork(endingOf(start))
        yield* cluster.advance("1 millis")
        // The second command is in the log too, and an error from `start` would mean that it is not.
        assert.strictEqual(yield* Fiber.join(other), "value")
      })
  )

  clusterTest(
    "a forwarded proposal ends with OutcomeUnknown when the follower that forwarded it stops",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const follower = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
        // The command reaches the leader, but no answer comes back.
        cluster.network.cut({ from: leader, to: follower })
        const call = yield* fork(endingOf(cluster.methods(follower).Append({ text: "x" })))
        yield* cluster.advance("10 millis")
        assert.isUndefined(call.pollUnsafe())
        yield* cluster.stop(follower)
        assert.strictEqual(yield* Fiber.join(call), "OutcomeUnknown")
      })
  )

  if (includesSlow)
    clusterTest(
      "a proposal still ends if its follower stops just as it is about to forward it",
      { size: 3 },
      (cluster) =>
        Effect.gen(function* () {
          // This looks for a race: a call that is on its way to being forwarded when its node stops must not
          // be forgotten. The fibers are made to yield every few operations, so that they interleave in many
          // ways.
          for (let maxOps = 3; maxOps <= 8; maxOps++) {
            const leader = yield* cluster.awaitLeader()
            const follower = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
            yield* cluster.at(follower).Append({ text: "before" })
            const preempted = Effect.provideService(Scheduler.MaxOpsBeforeYield, maxOps)

            // Each of 30 calls starts one yield later than the one before, and the node begins to stop after
            // half of them. So the stop finds each call at a different point.
            const calls: Array<Fiber.Fiber<string>> = []
            for (let delay = 0; delay < 30; delay++) {
              const append = preempted(endingOf(cluster.methods(follower).Append({ text: "x" })))
              calls.push(yield* Effect.forkChild(Effect.andThen(yieldAgain(delay), append)))
            }
            yield* yieldAgain(15)
            yield* preempted(cluster.stop(follower))

            yield* cluster.until("all calls end", () => haveAllEnded(calls), { within: "100 millis" })
            assert.notInclude(calls.map(endingSoFar), "died")
            yield* cluster.start(follower)
          }
        })
    )

  clusterTest(
    "a call that waits for a leader fails with ShuttingDown when its node stops",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        // No time has passed, so no leader has been elected yet.
        const nodeId = cluster.nodeIds[0]!
        const node = cluster.node(nodeId)
        const calls = yield* Effect.forEach(
          [cluster.methods(nodeId).Append({ text: "x" }), node.read((journal) => journal.length)],
          (call) => fork(endingOf(call))
        )
        yield* cluster.stop(nodeId)
        assert.deepStrictEqual(yield* Fiber.joinAll(calls), ["ShuttingDown", "ShuttingDown"])
      })
  )
})

describe("a disk that fails", () => {
  serviceClusterTest("after a disk has failed, start fails with StorageFailure", { size: 1 }, (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      // `failure` waits until the node stops, and fails with the reason.
      const { failure, start } = cluster.local(leader)
      yield* cluster.disk.failNextWrite(cluster.ownerOf(leader))
      // This succeeds, because `start` does not wait for the write that fails.
      yield* start(Uint8Array.of(1))
      assert.strictEqual(yield* cluster.drive(endingOf(failure)), "StorageFailure")
      assert.strictEqual(yield* endingOf(start(Uint8Array.of(2))), "StorageFailure")
    })
  )

  clusterTest(
    "when a disk fails, a command in the log ends with OutcomeUnknown, and all other calls with StorageFailure",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* electAndIsolateLeader(cluster)
        yield* cluster.disk.failNextWrite(cluster.ownerOf(leader))
        // The command among these calls causes the write that fails.
        const calls = yield* startCallsAt(cluster, leader)
        yield* cluster.advance("1 millis")
        assert.deepStrictEqual(endingsSoFar(calls), {
          // The command is the exception. It was in the log, and may even be on the disk.
          propose: "OutcomeUnknown",
          read: "StorageFailure",
          committed: "StorageFailure",
          changes: "StorageFailure"
        })
        const node = cluster.node(leader)
        assert.strictEqual(yield* endingOf(node.failure), "StorageFailure")

        // Calls that are made afterwards fail with the same reason.
        const lateCommand = cluster.methods(leader).Append({ text: "late" })
        const lateRead = node.read((journal) => journal.length)
        assert.strictEqual(yield* endingOf(lateCommand), "StorageFailure")
        assert.strictEqual(yield* endingOf(lateRead), "StorageFailure")
      })
  )

  clusterTest(
    "a membership change ends with OutcomeUnknown if the leader's disk fails while writing it",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const removed = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
        yield* cluster.disk.failNextWrite(cluster.ownerOf(leader))
        // A leader sends an entry to its followers while it is still writing it, so they may have this one.
        const change = cluster.node(leader).changeMembership({ _tag: "Remove", nodeId: removed })
        assert.strictEqual(yield* cluster.drive(endingOf(change)), "OutcomeUnknown")
      })
  )
})

describe("a leader that cannot commit", () => {
  clusterTest(
    "a leader that steps down ends proposals with OutcomeUnknown, and reads wait for the new leader",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* electAndIsolateLeader(cluster)
        const calls = yield* startCallsAt(cluster, leader)
        // In this time the leader notices that it has no quorum, and steps down. No call has timed out yet.
        yield* cluster.advance("700 millis")
        assert.deepStrictEqual(endingsSoFar(calls), {
          propose: "OutcomeUnknown",
          read: "waits",
          committed: "waits",
          changes: "waits"
        })

        // The read completes once the node can reach the new leader.
        cluster.network.rejoin(leader)
        yield* cluster.awaitLeader()
        yield* cluster.advance("200 millis")
        assert.strictEqual(endingSoFar(calls.read), "value")
      })
  )

  clusterTest(
    "a proposal on a leader whose followers cannot write ends after the request timeout",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        for (const nodeId of cluster.nodeIds)
          if (nodeId !== leader) yield* cluster.disk.hang(cluster.ownerOf(nodeId))
        const call = cluster.methods(leader).Append({ text: "x" })
        const error = yield* cluster.drive(Effect.flip(call), { within: justOverRequestTimeout })
        // The command's entry follows the leader's no-op.
        assert.deepInclude(error.reason, { _tag: "OutcomeUnknown", index: LogIndex.plus(firstIndex, 1) })

        // The followers still answer heartbeats, so the leader has not stepped down. It has forgotten the
        // call.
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
        const leader = yield* electAndIsolateLeader(cluster)
        const call = endingOf(cluster.methods(leader).Append({ text: "x" }))
        assert.strictEqual(yield* cluster.drive(call, { within: justOverRequestTimeout }), "OutcomeUnknown")
        assert.strictEqual(cluster.state(leader).role._tag, "Leader")
      })
  )

  clusterTest(
    "a command whose entry was replaced by another leader's no-op ends with OutcomeUnknown",
    { size: 3, config: { checkQuorum: false } },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* electAndIsolateLeader(cluster)
        const call = yield* fork(endingOf(cluster.methods(leader).Append({ text: "x" })))

        // Without CheckQuorum, the old leader keeps the call until it rejoins and learns of its successor.
        yield* cluster.awaitLeader({ among: cluster.nodeIds.filter((nodeId) => nodeId !== leader) })
        cluster.network.rejoin(leader)
        yield* cluster.awaitLeader()
        yield* cluster.advance("200 millis")
        assert.strictEqual(endingSoFar(call), "OutcomeUnknown")
      })
  )
})

describe("a bug that stops the node", () => {
  clusterTestOf(Fuse)(
    "when a handler's exception stops the node, all waiting commands end, and later ones are refused",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        // Without this, the cluster would fail the test when a node stops by itself.
        yield* cluster.expectFailure("MachineFailure")
        const node = cluster.node(leader)
        const calls = yield* Effect.forEach(Array.from({ length: 4 }), () =>
          fork(endingOf(cluster.methods(leader).Add({ by: 1 })))
        )
        yield* cluster.until("all calls end", () => haveAllEnded(calls), { within: "50 millis" })
        // The first two commands were applied. The third has thrown, and the fourth was in the log behind it.
        assert.deepStrictEqual(yield* Fiber.joinAll(calls), [
          "value",
          "value",
          "OutcomeUnknown",
          "OutcomeUnknown"
        ])
        assert.strictEqual(yield* endingOf(node.failure), "MachineFailure")
        assert.strictEqual(yield* endingOf(cluster.methods(leader).Add({ by: 1 })), "MachineFailure")
      })
  )

  const breakableRules = makeBreakableRules()
  clusterTest(
    "when an assertion in Raft's rules fails, all calls end, including those that arrived in the same turn",
    { size: 3, rules: breakableRules.apply },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const follower = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
        const calls = yield* startCallsAt(cluster, leader)
        yield* cluster.expectFailure("InvariantBroken")

        // The calls are waiting for the leader's next turn, in which the rules will throw. It does not matter
        // which message arrives with them.
        breakableRules.break()
        cluster.network.inject(follower, leader, {
          _tag: "StaleTerm",
          term: cluster.state(leader).currentTerm
        })
        yield* cluster.advance("1 millis")
        // The command's outcome is unknown only if it had reached the log.
        assert.include(["InvariantBroken", "OutcomeUnknown"], endingSoFar(calls.propose))
        assert.deepInclude(endingsSoFar(calls), {
          read: "InvariantBroken",
          committed: "InvariantBroken",
          changes: "InvariantBroken"
        })
      })
  )
})

describe("an interrupted caller", () => {
  clusterTest(
    "interrupting a caller before its command is in the log cancels the command",
    { size: 1 },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const call = yield* fork(cluster.methods(leader).Append({ text: "never" }))
        // The node has had no turn since the call began, so the command is not in the log yet.
        yield* Fiber.interrupt(call)
        yield* cluster.at(leader).Append({ text: "x" })
        assert.deepStrictEqual(yield* cluster.read((journal) => journal), ["x"])
      })
  )

  clusterTest(
    "interrupting a caller whose command is in the log neither cancels it nor changes other replies",
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        // While all disks hang, both commands are in the log, but neither is committed.
        for (const nodeId of cluster.nodeIds) yield* cluster.disk.hang(cluster.ownerOf(nodeId))
        const first = yield* fork(cluster.methods(leader).Append({ text: "first" }))
        const second = yield* fork(cluster.methods(leader).Append({ text: "second" }))
        yield* cluster.advance("10 millis")
        yield* Fiber.interrupt(first)

        // Both commands are applied, and the second caller gets its own reply: the position of its text.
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
      const read = yield* fork(cluster.node(follower).read((journal) => journal.length))
      yield* cluster.advance("50 millis")
      const countWaitingReads = () => {
        const { role } = cluster.state(follower)
        return role._tag === "Follower" ? role.reads.length : 0
      }
      assert.strictEqual(countWaitingReads(), 1)

      // The follower forgets the read when the request timeout of 3 seconds has passed.
      yield* Fiber.interrupt(read)
      yield* cluster.advance("3100 millis")
      assert.strictEqual(countWaitingReads(), 0)
    })
  )
})
