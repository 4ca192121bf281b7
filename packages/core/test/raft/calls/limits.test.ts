/**
 * Tests the limits in a node's config, and the check of a command against its schema. A refused call has no
 * effect (its error's `outcome` is "none"), and calls succeed again when the load is lower.
 *
 * The nodes are real, and run on a simulated network, disks and clock (see `ClusterTest`):
 *
 * - With `clusterTest`, they run `Journal`, whose state is the list of appended texts. `Append` returns the
 *   number of texts before the new one. `cluster.at` and `cluster.read` advance the clock until their call
 *   ends; `cluster.methods` and `cluster.node` don't.
 * - With `serviceClusterTest`, they run the low-level `Raft` service. Its `start` appends a command without
 *   waiting for the commit, and its user takes the committed entries from the queue `applyCh`.
 *   `cluster.local` is a node's service. With `app: drainApplyCh`, every entry is taken at once.
 */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Queue from "effect/Queue"
import * as Result from "effect/Result"
import { type CommandTooLarge, type RaftError, specificOf } from "../../../src/RaftError.ts"
import { clusterTest, drainApplyCh, serviceClusterTest } from "../../../../../tests/support/ClusterTest.ts"
import type { JournalCluster } from "../../../../../tests/support/ClusterTest.ts"

/** The query that returns the whole state. */
const wholeJournal = (texts: ReadonlyArray<string>) => texts

/** The first leader's no-op is the first entry of the log. */
const noOpIndex = 1

/** Makes `call` `count` times at once, and returns the errors of those calls that fail. */
const errorsOfConcurrentCalls = <A>(
  cluster: JournalCluster,
  { call, count }: { readonly call: Effect.Effect<A, RaftError>; readonly count: number }
) =>
  Effect.gen(function* () {
    const calls = yield* Effect.forEach(Array.from({ length: count }), () =>
      Effect.forkChild(Effect.result(call), { startImmediately: true })
    )
    const results = yield* cluster.drive(Fiber.joinAll(calls))
    return results.filter(Result.isFailure).map(({ failure }) => failure)
  })

describe("the limit on waiting calls", () => {
  const maxQueuedRequests = 4

  clusterTest(
    "proposals beyond maxQueuedRequests fail with Overloaded",
    { size: 1, config: { maxQueuedRequests } },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const propose = cluster.methods(leader).Append({ text: "x" })
        const excess = 3
        const errors = yield* errorsOfConcurrentCalls(cluster, {
          call: propose,
          count: maxQueuedRequests + excess
        })
        assert.lengthOf(errors, excess)
        for (const { reason, outcome } of errors) {
          assert.deepInclude(reason, { _tag: "Overloaded", bound: "maxQueuedRequests" })
          assert.strictEqual(outcome, "none")
        }

        // Only the accepted proposals were applied, and there is room for the next one.
        assert.strictEqual((yield* cluster.read(wholeJournal)).length, maxQueuedRequests)
        assert.strictEqual(yield* cluster.at().Append({ text: "later" }), maxQueuedRequests)
      })
  )

  clusterTest(
    "reads beyond maxQueuedRequests fail with Overloaded",
    { size: 1, config: { maxQueuedRequests } },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const read = cluster.node(leader).read(wholeJournal)
        const excess = 6
        const errors = yield* errorsOfConcurrentCalls(cluster, {
          call: read,
          count: maxQueuedRequests + excess
        })
        assert.lengthOf(errors, excess)
        for (const { reason, outcome } of errors) {
          assert.deepInclude(reason, { _tag: "Overloaded", bound: "maxQueuedRequests" })
          assert.strictEqual(outcome, "none")
        }

        // There is room for the next read.
        assert.deepStrictEqual(yield* cluster.read(wholeJournal), [])
      })
  )
})

describe("the limit on bytes that are not yet committed and applied", () => {
  const maxUncommittedBytes = 1000
  const smallCommand = new Uint8Array(100)

  /** Runs `startCommand` until it fails. Returns its error, and how often it had succeeded before. */
  const startUntilRefused = <A, E>(startCommand: Effect.Effect<A, E>) =>
    Effect.gen(function* () {
      // This is far more than fit into the limit, and ends the loop if the node never refuses.
      const maxAttempts = 100
      for (let accepted = 0; accepted < maxAttempts; accepted++) {
        const result = yield* Effect.result(startCommand)
        if (Result.isFailure(result)) return { accepted, error: result.failure }
      }
      return assert.fail(`all ${maxAttempts} commands were accepted`)
    })

  serviceClusterTest(
    "start fails with Overloaded while entries of maxUncommittedBytes wait in applyCh",
    { size: 1, config: { maxUncommittedBytes } },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const { applyCh, start } = cluster.local(leader)

        // One command uses up the limit. It counts even after its commit, because nobody takes it from
        // `applyCh`.
        const { index } = yield* start(new Uint8Array(maxUncommittedBytes))
        yield* cluster.until("it is committed", () => cluster.state(leader).commitIndex === index)
        const { reason } = yield* Effect.flip(start(smallCommand))
        assert.deepInclude(reason, { _tag: "Overloaded", bound: "maxUncommittedBytes" })

        // The service catches up by taking all entries, and the next command is accepted.
        yield* Effect.replicateEffect(Queue.take(applyCh), index)
        yield* cluster.advance("1 millis")
        yield* start(smallCommand)
      })
  )

  serviceClusterTest(
    "start at a follower fails with NotLeader, not Overloaded, even if too many entries wait in applyCh",
    { size: 3, config: { maxUncommittedBytes } },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        // Nobody takes this command from `applyCh`, so it uses up the limit on every node.
        const { index } = yield* cluster.local(leader).start(new Uint8Array(maxUncommittedBytes))
        for (const follower of cluster.nodeIds.filter((nodeId) => nodeId !== leader)) {
          yield* cluster.until("it is committed", () => cluster.state(follower).commitIndex === index)
          const { reason } = yield* Effect.flip(cluster.local(follower).start(smallCommand))
          assert.strictEqual(reason._tag, "NotLeader")
        }
      })
  )

  serviceClusterTest(
    "commands beyond maxUncommittedBytes fail with Overloaded",
    { size: 3, config: { maxUncommittedBytes }, app: drainApplyCh },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const followers = cluster.nodeIds.filter((nodeId) => nodeId !== leader)

        // Nothing can be committed while both followers' disks hang. Start commands until one is refused.
        for (const nodeId of followers) yield* cluster.disk.hang(cluster.ownerOf(nodeId))
        const { readIndex, start } = cluster.local(leader)
        const { accepted, error } = yield* startUntilRefused(Effect.suspend(() => start(smallCommand)))
        assert.deepInclude(error.reason, {
          _tag: "Overloaded",
          bound: "maxUncommittedBytes",
          limit: maxUncommittedBytes
        })
        assert.isAtMost(accepted, maxUncommittedBytes / smallCommand.length)

        // Reads are not held up. Their index is that of the no-op, which is the last committed entry.
        assert.strictEqual<number>(yield* cluster.drive(readIndex), noOpIndex)

        // Writes continue as soon as the accepted commands are committed.
        const lastIndex = noOpIndex + accepted
        for (const nodeId of followers) yield* cluster.disk.release(cluster.ownerOf(nodeId))
        yield* cluster.until("they commit", () => cluster.state(leader).commitIndex === lastIndex)
        assert.strictEqual<number>((yield* start(smallCommand)).index, lastIndex + 1)
      })
  )
})

describe("the checks of a single command", () => {
  const maxCommandBytes = 100

  clusterTest(
    "a command larger than maxCommandBytes fails with CommandTooLarge",
    { size: 3, config: { maxCommandBytes } },
    (cluster) =>
      Effect.gen(function* () {
        yield* cluster.awaitLeader()
        for (const nodeId of cluster.nodeIds) {
          const { reason, outcome } = yield* Effect.flip(
            cluster.methods(nodeId).Append({ text: "x".repeat(maxCommandBytes + 1) })
          )
          assert.deepInclude(specificOf(reason), { _tag: "CommandTooLarge", maxBytes: maxCommandBytes })
          assert.isAbove((specificOf(reason) as CommandTooLarge).bytes, maxCommandBytes)
          assert.strictEqual(outcome, "none")
        }

        // The limit applies to the encoded command, so this text leaves room for the encoding.
        const encodingAllowanceBytes = 20
        const fittingText = "x".repeat(maxCommandBytes - encodingAllowanceBytes)
        const textsBefore = yield* cluster.at().Append({ text: fittingText })
        assert.strictEqual(textsBefore, 0)
      })
  )

  serviceClusterTest(
    "start fails with CommandTooLarge on every node from one byte above maxCommandBytes",
    { size: 3, config: { maxCommandBytes } },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const bytes = maxCommandBytes + 1
        for (const nodeId of cluster.nodeIds) {
          const { reason, outcome } = yield* Effect.flip(cluster.local(nodeId).start(new Uint8Array(bytes)))
          assert.deepInclude(specificOf(reason), {
            _tag: "CommandTooLarge",
            bytes,
            maxBytes: maxCommandBytes
          })
          assert.strictEqual(outcome, "none")
        }
        // A command of exactly the limit is accepted, and is the first entry after the no-op.
        const { index } = yield* cluster.local(leader).start(new Uint8Array(maxCommandBytes))
        assert.strictEqual<number>(index, noOpIndex + 1)
      })
  )

  clusterTest("a command that does not fit its schema fails with InvalidCommand", { size: 1 }, (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const notAString = 17 as unknown as string
      const { reason, outcome, message } = yield* Effect.flip(
        cluster.methods(leader).Append({ text: notAString })
      )
      assert.strictEqual(specificOf(reason)._tag, "InvalidCommand")
      assert.strictEqual(outcome, "none")
      assert.match(message, /Expected (a )?string/)
      assert.deepStrictEqual(yield* cluster.read(wholeJournal), [])
    })
  )
})

describe("the limit on unacknowledged entries", () => {
  const maxInflightEntries = 8
  /** Several times the limit, so that the follower would exceed it if the leader sent everything. */
  const entriesBehind = 50

  clusterTest(
    "a follower that is far behind receives at most maxInflightEntries entries at a time",
    { size: 3, config: { maxInflightEntries, maxAppendBytes: 100 } },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        const slow = cluster.nodeIds.find((nodeId) => nodeId !== leader)!

        // While its disk hangs, the follower acknowledges no new entries, so all that it receives stay in
        // flight.
        yield* cluster.disk.hang(cluster.ownerOf(slow))
        yield* cluster.advance("20 millis")
        const lastIndexBefore = cluster.state(slow).log.lastIndex
        for (let i = 0; i < entriesBehind; i++) yield* cluster.at(leader).Append({ text: `${i}` })
        assert.isAtMost(cluster.state(slow).log.lastIndex - lastIndexBefore, maxInflightEntries)

        yield* cluster.disk.release(cluster.ownerOf(slow))
        yield* cluster.until(
          "it catches up",
          () => cluster.applied(slow).length === cluster.applied(leader).length
        )
      })
  )
})
