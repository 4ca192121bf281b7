/** `start`, `applyCh` and `readIndex` of the `Raft` service. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Queue from "effect/Queue"
import * as Result from "effect/Result"
import { bytes, reasonOf, startCluster } from "../../support/RaftServices.ts"
import { specificOf } from "@effect-raft/core/RaftError"
import { includesSlow } from "../../../../../tools/vitest/Scale.ts"

it.effect(
  "every node delivers the same entries in order, with the index and term that start has returned",
  () =>
    Effect.gen(function* () {
      const { leader, nodeIds, propose, takeUpTo } = yield* startCluster()
      const { index, term } = yield* propose(leader, "a", "")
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
  "5,000 concurrent calls of start get their indexes in order, while no disk writes and no time passes",
  () =>
    Effect.gen(function* () {
      const { disk, leader, local, nodeIds, ownerOf } = yield* startCluster()
      for (const nodeId of nodeIds) yield* disk.hang(ownerOf(nodeId))
      const calls = Array.from({ length: 5000 }, () => local(leader).start(bytes("x")))
      const positions = yield* Effect.all(calls, { concurrency: "unbounded" })
      assert.deepEqual<unknown>(
        positions.map(({ index }) => index),
        calls.map((_, at) => at + 2)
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
      const invalid = yield* reasonOf(local(leader).start("a" as never))
      assert.match(invalid.message, /^Invalid argument of start: command: .*expected Uint8Array/)
      assert.strictEqual((yield* propose(leader, "abc")).index, 2)
    })
)

it.effect("a service may change the bytes that it has passed to start, and those that it has read", () =>
  Effect.gen(function* () {
    const { advance, follower, leader, local, network, readUpTo, takeUpTo } = yield* startCluster()
    network.isolate(follower)
    const buffer = Buffer.from("a")
    const call = yield* Effect.forkChild(local(leader).start(buffer), { startImmediately: true })
    buffer.write("b")
    yield* Fiber.join(call)
    const [, delivered] = yield* takeUpTo(leader, 2)
    assert(delivered?._tag === "Command")
    delivered.command.fill(0)
    network.heal()
    yield* advance("1 second")
    assert.deepEqual(yield* readUpTo(follower, 2), ["1", "2 a"])
  })
)

it.effect("a caller whose entry a new leader has replaced with its no-op hears of that index", () =>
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
    const { kill, leader, nodeIds, propose, readUpTo, start } = yield* startCluster()
    yield* propose(leader, "a", "b")
    yield* readUpTo(leader, 3)
    yield* Effect.forEach(nodeIds, (nodeId) => kill(nodeId))
    yield* Effect.forEach(nodeIds, start)
    for (const nodeId of nodeIds) assert.deepEqual(yield* readUpTo(nodeId, 4), ["1", "2 a", "3 b", "4"])
  })
)

const config = { maxUncommittedBytes: 10_000, maxInflightBytes: 1000, maxAppendBytes: 1000 }
const hundredBytes = "x".repeat(76)

it.effect(
  "a leader whose service does not read refuses commands at its limit, and takes them again afterwards",
  () =>
    Effect.gen(function* () {
      const { advance, drain, follower, leader, local, other, propose, takeUpTo } = yield* startCluster({
        config
      })
      yield* Effect.forEach([follower, other], drain)
      // A leader that has not even applied its first entry would transfer leadership.
      yield* takeUpTo(leader, 1)
      let accepted = 0
      let result = yield* Effect.result(propose(leader, hundredBytes))
      for (; Result.isSuccess(result) && accepted < 1000; accepted++) {
        yield* advance(5)
        result = yield* Effect.result(propose(leader, hundredBytes))
      }
      assert(Result.isFailure(result) && result.failure._tag === "RaftError")
      assert.deepInclude(result.failure.reason, { _tag: "Overloaded", bound: "maxUncommittedBytes" })
      assert.closeTo(accepted, 100, 5)
      assert.strictEqual((yield* local(leader).status).appliedIndex, 1)

      assert.lengthOf(yield* takeUpTo(leader, accepted + 1), accepted)
      assert.strictEqual((yield* propose(leader, "next")).index, accepted + 2)
    })
)

if (includesSlow)
  it.effect("a follower whose service does not read takes no more entries, and holds back nobody else", () =>
    Effect.gen(function* () {
      const { advance, drain, follower, leader, local, other, propose, takeUpTo } = yield* startCluster({
        config
      })
      yield* Effect.forEach([leader, other], drain)
      for (let count = 0; count < 500; count++)
        yield* Effect.andThen(propose(leader, hundredBytes), advance(1))
      yield* advance("3 seconds")
      assert.strictEqual((yield* local(leader).status).appliedIndex, 501)
      const { health, lastIndex } = yield* local(follower).status
      assert.isBelow(lastIndex, 130)
      assert.strictEqual(health.state, "Lagging")
      assert.lengthOf(yield* takeUpTo(follower, 501), 501)
    })
  )

it.effect("readIndex covers every committed command on every node, and does not wait for the service", () =>
  Effect.gen(function* () {
    const { drive, leader, local, network, follower, nodeIds, propose, takeUpTo } = yield* startCluster()
    network.isolate(follower)
    const { index } = yield* propose(leader, "a", "b")
    yield* takeUpTo(leader, index)
    network.heal()
    for (const nodeId of [follower, ...nodeIds])
      assert.strictEqual(yield* drive(local(nodeId).readIndex), index)
    assert.strictEqual((yield* local(follower).status).appliedIndex, 0)
  })
)

it.effect(
  "readIndex fails with NoLeader on a leader that is cut off, and waits for the next one on a follower",
  () =>
    Effect.gen(function* () {
      const { advance, drive, follower, leader, local, network } = yield* startCluster()
      yield* advance("200 millis")
      network.isolate(leader)
      const calls = [reasonOf(local(leader).readIndex), local(follower).readIndex] as const
      const [reason, index] = yield* drive(Effect.all(calls, { concurrency: 2 }))
      assert.strictEqual(reason._tag, "NoLeader")
      assert.strictEqual(index, 2)
    })
)

it.effect("when a node stops, a reader of applyCh and all later calls fail with the reason", () =>
  Effect.gen(function* () {
    const { disk, drive, follower, leader, local, ownerOf, propose, readUpTo, stop } = yield* startCluster()
    const callsOf = (nodeId: string) => {
      const { applyCh, readIndex, snapshot, start } = local(nodeId)
      const calls = [Queue.take(applyCh), start(bytes("a")), snapshot(1, bytes("s")), readIndex]
      return Effect.forEach(calls, (call) =>
        Effect.map(reasonOf<unknown>(call), (reason) => specificOf(reason)._tag)
      )
    }
    // With a message that still waits for its reader.
    yield* stop(follower)
    assert.deepEqual(yield* callsOf(follower), Array(4).fill("ShuttingDown"))

    yield* readUpTo(leader, 1)
    const waiting = yield* Effect.forkChild(reasonOf(Queue.take(local(leader).applyCh)))
    yield* disk.failNextWrite(ownerOf(leader))
    yield* propose(leader, "a")
    assert.strictEqual(specificOf(yield* drive(reasonOf(local(leader).failure)))._tag, "StorageFailure")
    assert.strictEqual(specificOf(yield* Fiber.join(waiting))._tag, "StorageFailure")
    assert.deepEqual(yield* callsOf(leader), Array(4).fill("StorageFailure"))
  })
)
