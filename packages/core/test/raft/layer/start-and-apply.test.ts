/**
 * Tests `start`, `applyCh` and `readIndex` of `Raft`.
 *
 * `startCluster` runs three real nodes on a simulated network and simulated disks, in virtual time.
 * `local(nodeId)` is a node's `Raft`, and `drive` lets time pass until an effect ends. The test itself plays
 * the _service_, the user's code that reads a node's `applyCh`. `takeUpTo` takes the messages up to an index,
 * and `takeDescribedUpTo` returns them as texts: "1" is a leader's no-op at index 1, and "2 a" is the command
 * "a" at index 2. `propose` calls `start` for each command, and returns the last one's index and term.
 * `drain` keeps reading a node's `applyCh` in the background. `reasonOf` expects a call to fail, and returns
 * the reason of its error.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Queue from "effect/Queue"
import * as Result from "effect/Result"
import { bytes, reasonOf, startCluster } from "../../support/RaftServices.ts"
import { specificOf } from "@effect-raft/core/RaftError"
import { includesSlow } from "../../../../../tools/vitest/Scale.ts"

describe("start", () => {
  it.effect(
    "5,000 concurrent calls of start get their indexes in order, while no disk writes and no time passes",
    () =>
      Effect.gen(function* () {
        const { disk, leader, local, nodeIds, ownerOf } = yield* startCluster()
        for (const nodeId of nodeIds) yield* disk.hang(ownerOf(nodeId))
        const calls = Array.from({ length: 5000 }, () => local(leader).start(bytes("x")))
        const entries = yield* Effect.all(calls, { concurrency: "unbounded" })
        // The commands begin at index 2, after the leader's no-op.
        assert.deepEqual<unknown>(
          entries.map(({ index }) => index),
          calls.map((_, callNumber) => callNumber + 2)
        )
      })
  )

  it.effect(
    "start refuses a command at a follower, an oversized one and a string, and appends none of them",
    () =>
      Effect.gen(function* () {
        const { follower, leader, local, propose } = yield* startCluster({ config: { maxCommandBytes: 3 } })
        assert.deepInclude(yield* reasonOf(local(follower).start(bytes("a"))), { _tag: "NotLeader", leader })

        const tooLarge = yield* reasonOf(local(leader).start(bytes("abcd")))
        assert.deepInclude(specificOf(tooLarge), { _tag: "CommandTooLarge", bytes: 4, maxBytes: 3 })

        // @ts-expect-error A command must be bytes, but a JavaScript caller could pass a string.
        const invalid = yield* reasonOf(local(leader).start("a"))
        assert.match(invalid.message, /^Invalid argument of start: command: .*expected Uint8Array/)

        // The next command directly follows the no-op.
        assert.strictEqual((yield* propose(leader, "abc")).index, 2)
      })
  )

  it.effect(
    "the log is unaffected if a service changes the bytes that it has passed to start, or read from applyCh",
    () =>
      Effect.gen(function* () {
        const { advance, follower, leader, local, network, takeDescribedUpTo, takeUpTo } =
          yield* startCluster()
        // The follower gets the entry only at the end, so it shows what the leader's log has by then.
        network.isolate(follower)

        // Change the bytes that were passed to `start`.
        const buffer = Buffer.from("a")
        const call = yield* Effect.forkChild(local(leader).start(buffer), { startImmediately: true })
        buffer.write("b")
        yield* Fiber.join(call)

        // Change the bytes that `applyCh` has delivered.
        const [, delivered] = yield* takeUpTo(leader, 2)
        assert(delivered?._tag === "Command")
        delivered.command.fill(0)

        network.heal()
        yield* advance("1 second")
        assert.deepEqual(yield* takeDescribedUpTo(follower, 2), ["1", "2 a"])
      })
  )
})

describe("applyCh", () => {
  it.effect(
    "every node delivers the same entries in order, with the index and term that start has returned",
    () =>
      Effect.gen(function* () {
        const { leader, nodeIds, propose, takeUpTo } = yield* startCluster()
        const { index, term } = yield* propose(leader, "a", "")
        // Index 1 is the leader's no-op.
        assert.strictEqual(index, 3)
        for (const nodeId of nodeIds)
          assert.deepEqual<unknown>(yield* takeUpTo(nodeId, index), [
            { _tag: "Internal", index: 1, term },
            { _tag: "Command", index: 2, term, command: bytes("a") },
            { _tag: "Command", index: 3, term, command: bytes("") }
          ])
      })
  )

  it.effect(
    "if a new leader's no-op replaces a command, the old leader's applyCh delivers that index with a higher term",
    () =>
      Effect.gen(function* () {
        const { advance, awaitLeader, follower, leader, network, other, propose, takeUpTo } =
          yield* startCluster()
        yield* advance("200 millis")
        network.isolate(leader)
        const lost = yield* propose(leader, "lost")
        yield* awaitLeader({ among: [follower, other] })
        network.heal()
        const replacement = (yield* takeUpTo(leader, lost.index)).at(-1)!
        assert.deepInclude(replacement, { _tag: "Internal", index: lost.index })
        assert.isAbove(replacement.term, lost.term)
      })
  )

  it.effect("after a power failure of all nodes, applyCh begins again at index 1", () =>
    Effect.gen(function* () {
      const { kill, leader, nodeIds, propose, takeDescribedUpTo, start } = yield* startCluster()
      yield* propose(leader, "a", "b")
      yield* takeDescribedUpTo(leader, 3)
      yield* Effect.forEach(nodeIds, (nodeId) => kill(nodeId))
      yield* Effect.forEach(nodeIds, start)
      // Index 4 is the new leader's no-op.
      for (const nodeId of nodeIds)
        assert.deepEqual(yield* takeDescribedUpTo(nodeId, 4), ["1", "2 a", "3 b", "4"])
    })
  )
})

describe("a service that does not read applyCh", () => {
  /** With its header of 24 bytes, the entry of this command takes up 100 bytes. */
  const hundredBytes = "x".repeat(76)

  /** A node holds about 100 such entries that its service has not read, and a leader sends 10 at a time. */
  const smallBuffers = { maxUncommittedBytes: 10_000, maxInflightBytes: 1000, maxAppendBytes: 1000 }

  it.effect(
    "a leader refuses commands when maxUncommittedBytes are unread, and accepts them again once its service reads",
    () =>
      Effect.gen(function* () {
        const { advance, drain, follower, leader, local, other, propose, takeUpTo } = yield* startCluster({
          config: smallBuffers
        })
        // The followers' services read everything.
        yield* Effect.forEach([follower, other], drain)
        // A leader that has not even applied its first entry would transfer leadership.
        yield* takeUpTo(leader, 1)

        // Propose until the leader refuses. The bound of 1,000 only ends the loop if it never does.
        let accepted = 0
        let result = yield* Effect.result(propose(leader, hundredBytes))
        while (Result.isSuccess(result) && accepted < 1000) {
          accepted += 1
          yield* advance(5)
          result = yield* Effect.result(propose(leader, hundredBytes))
        }
        assert(Result.isFailure(result) && result.failure._tag === "RaftError")
        assert.deepInclude(result.failure.reason, { _tag: "Overloaded", bound: "maxUncommittedBytes" })
        assert.closeTo(accepted, 100, 5)
        assert.strictEqual((yield* local(leader).status).appliedIndex, 1)

        // The service reads all commands, which are at the indexes 2 to `accepted + 1`.
        assert.lengthOf(yield* takeUpTo(leader, accepted + 1), accepted)
        assert.strictEqual((yield* propose(leader, "next")).index, accepted + 2)
      })
  )

  if (includesSlow)
    it.effect(
      "a follower whose service does not read stops accepting entries, and the others continue without it",
      () =>
        Effect.gen(function* () {
          const { advance, drain, follower, leader, local, other, propose, takeUpTo } = yield* startCluster({
            config: smallBuffers
          })
          yield* Effect.forEach([leader, other], drain)
          const commandCount = 500
          for (let count = 0; count < commandCount; count++) {
            yield* propose(leader, hundredBytes)
            yield* advance(1)
          }
          yield* advance("3 seconds")
          const entryCount = commandCount + 1
          assert.strictEqual((yield* local(leader).status).appliedIndex, entryCount)

          // The follower has the 100 entries of its limit, and some more that were in flight or not
          // committed.
          const { health, lastIndex } = yield* local(follower).status
          assert.isBelow(lastIndex, 130)
          assert.strictEqual(health.state, "Lagging")

          // Once its service reads, it catches up.
          assert.lengthOf(yield* takeUpTo(follower, entryCount), entryCount)
        })
    )
})

describe("readIndex", () => {
  it.effect("readIndex covers every committed command on every node, and does not wait for the service", () =>
    Effect.gen(function* () {
      const { drive, leader, local, network, follower, nodeIds, propose, takeUpTo } = yield* startCluster()
      network.isolate(follower)
      const { index } = yield* propose(leader, "a", "b")
      yield* takeUpTo(leader, index)
      network.heal()

      // Ask the follower first, while it still lacks the commands.
      for (const nodeId of [follower, ...nodeIds])
        assert.strictEqual(yield* drive(local(nodeId).readIndex), index)
      assert.strictEqual((yield* local(follower).status).appliedIndex, 0)
    })
  )

  it.effect(
    "readIndex fails with NoLeader on a leader that is cut off, while on a follower it waits for the next leader",
    () =>
      Effect.gen(function* () {
        const { advance, drive, follower, leader, local, network } = yield* startCluster()
        yield* advance("200 millis")
        network.isolate(leader)
        const calls = [reasonOf(local(leader).readIndex), local(follower).readIndex] as const
        const [reason, index] = yield* drive(Effect.all(calls, { concurrency: 2 }))
        assert.strictEqual(reason._tag, "NoLeader")
        // Index 2 is the next leader's no-op.
        assert.strictEqual(index, 2)
      })
  )
})

it.effect(
  "when a node stops, a waiting reader of applyCh and all later calls fail with the reason for the stop",
  () =>
    Effect.gen(function* () {
      const { disk, drive, follower, leader, local, ownerOf, propose, takeDescribedUpTo, stop } =
        yield* startCluster()
      /**
       * Makes each of the four calls of `Raft` at a node, and returns the tags of the reasons why they fail.
       */
      const failuresOfAllCalls = (nodeId: string) => {
        const { applyCh, readIndex, snapshot, start } = local(nodeId)
        const calls = [Queue.take(applyCh), start(bytes("a")), snapshot(1, bytes("s")), readIndex]
        return Effect.forEach(calls, (call) =>
          Effect.map(reasonOf<unknown>(call), (reason) => specificOf(reason)._tag)
        )
      }

      // The follower is stopped on request. `applyCh` fails even though it has an unread message.
      yield* stop(follower)
      assert.deepEqual(yield* failuresOfAllCalls(follower), Array(4).fill("ShuttingDown"))

      // The leader stops because its disk fails, while its service waits for a message.
      yield* takeDescribedUpTo(leader, 1)
      const waiting = yield* Effect.forkChild(reasonOf(Queue.take(local(leader).applyCh)))
      yield* disk.failNextWrite(ownerOf(leader))
      yield* propose(leader, "a")
      const stopReason = yield* drive(reasonOf(local(leader).failure))
      assert.strictEqual(specificOf(stopReason)._tag, "StorageFailure")
      assert.strictEqual(specificOf(yield* Fiber.join(waiting))._tag, "StorageFailure")
      assert.deepEqual(yield* failuresOfAllCalls(leader), Array(4).fill("StorageFailure"))
    })
)
