/**
 * Tests of what Effect's cluster expects of its message storage and its runner storage. They call the
 * storages directly, without a runner. `storage/storages.test.ts` runs them on our storages and also on
 * Effect's SQL storages, to show that they demand nothing which Effect's own don't do.
 *
 * A client saves a _request_ to an entity. The runner of the entity's shard _reads_ it, and later reads leave
 * it out until it is _reset_. The runner answers with one _final reply_, which the _chunks_ of a stream may
 * precede.
 *
 * `Messages.ts` builds the messages. `request()` goes to the entity "a" on the shard "default:1", and the
 * entity "b" is on "default:2". `exit(request)` is a final reply.
 */
import { assert, describe, it } from "@effect/vitest"
import * as EntityAddress from "effect/cluster/EntityAddress"
import * as EntityId from "effect/cluster/EntityId"
import * as EntityType from "effect/cluster/EntityType"
import type { Encoded } from "effect/cluster/MessageStorage"
import * as Runner from "effect/cluster/Runner"
import * as RunnerAddress from "effect/cluster/RunnerAddress"
import type { RunnerStorage } from "effect/cluster/RunnerStorage"
import * as ShardId from "effect/cluster/ShardId"
import * as Snowflake from "effect/cluster/Snowflake"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import type * as Scope from "effect/Scope"
import { acknowledge, address, chunk, finalReply, newId, interrupt, request, shards } from "./Messages.ts"

/** The storages under test. */
export interface Storages {
  readonly messages: Encoded
  readonly runners: RunnerStorage["Service"]
  /** Lets the registrations of all runners and the locks of all shards expire. */
  readonly expire: Effect.Effect<void>
}

/** The time at which the tests read messages, unless they say otherwise. */
const now = Date.UTC(2026, 0, 2)

/** The same address as `address(name)`, in its decoded form. */
const entityAddress = (name: string) => {
  const { entityId, entityType, shardId } = address(name)
  return EntityAddress.make({
    shardId: ShardId.make(shardId.group, shardId.id),
    entityType: EntityType.make(entityType),
    entityId: EntityId.make(entityId)
  })
}

/** Declares the tests for one implementation. `make` builds empty storages for each test. */
export const describeStorage = (name: string, make: Effect.Effect<Storages, never, Scope.Scope>): void => {
  const test = (title: string, run: (storages: Storages) => Effect.Effect<void, unknown>) =>
    it.effect(title, () => Effect.flatMap(make, run))

  describe(`messages in ${name}`, () => {
    /** Saves a request, by default a new one to the entity "a", and returns it. */
    const save = (
      { messages }: Storages,
      envelope = request(),
      { deliverAt = null, primaryKey = null }: { deliverAt?: number | null; primaryKey?: string | null } = {}
    ) => Effect.as(messages.saveEnvelope({ envelope, primaryKey, deliverAt }), envelope)

    /** Reads the unread messages of both shards, as a runner does. */
    const read = (
      { messages }: Storages,
      options?: Parameters<Encoded["unprocessedMessages"]>[2],
      nowMillis = now
    ) =>
      Effect.map(messages.unprocessedMessages([...shards], nowMillis, options), (found) =>
        found.map(({ envelope }) => envelope)
      )

    test("a runner reads each request once, and those of an entity in the order in which they were saved", (storages) =>
      Effect.gen(function* () {
        const first = yield* save(storages)
        const second = yield* save(storages, request(address("b")))
        const third = yield* save(storages)
        assert.deepStrictEqual(yield* read(storages, { limit: 2 }), [first, second])
        assert.deepStrictEqual(yield* read(storages), [third])
        assert.deepStrictEqual(yield* read(storages), [])
      }))

    test("messages that were read can be read again after a reset of their shard, entity or request", (storages) =>
      Effect.gen(function* () {
        const toA = yield* save(storages)
        const toB = yield* save(storages, request(address("b")))
        yield* read(storages)
        yield* storages.messages.resetShards(["default:2"])
        assert.deepStrictEqual(yield* read(storages), [toB])
        yield* storages.messages.resetAddresses([entityAddress("a")])
        assert.deepStrictEqual(yield* read(storages), [toA])
        yield* storages.messages.resetRequests([Snowflake.Snowflake(toB.requestId)])
        assert.deepStrictEqual(yield* read(storages), [toB])
      }))

    test("reading the messages of some entities leaves the others unread", (storages) =>
      Effect.gen(function* () {
        const toA = yield* save(storages)
        const toB = yield* save(storages, request(address("b")))
        assert.deepStrictEqual(yield* read(storages, { addresses: [entityAddress("b")] }), [toB])
        assert.deepStrictEqual(yield* read(storages), [toA])
      }))

    test("a read for an address ignores the same entity in another shard", (storages) =>
      Effect.gen(function* () {
        const first = yield* save(storages)
        // This happens when the number of shards has changed: the entity "a" also has a request in the shard
        // of "b".
        yield* save(storages, request({ ...address(), shardId: address("b").shardId }))
        assert.deepStrictEqual(yield* read(storages, { addresses: [entityAddress("a")] }), [first])
      }))

    test("a delayed request is not read before it is due, neither by its shard nor by its id", (storages) =>
      Effect.gen(function* () {
        const delayed = yield* save(storages, request(), { deliverAt: now + 10 })
        const due = yield* save(storages, request(), { deliverAt: now })
        const readDelayedById = (nowMillis: number) =>
          storages.messages.unprocessedMessagesById([Snowflake.Snowflake(delayed.requestId)], nowMillis)

        assert.deepStrictEqual(yield* read(storages), [due])
        assert.deepStrictEqual(yield* readDelayedById(now), [])

        assert.deepStrictEqual(yield* read(storages, undefined, now + 10), [delayed])
        assert.lengthOf(yield* readDelayedById(now + 10), 1)
      }))

    test("a request with the key of an earlier one is a duplicate, and gets its last reply", (storages) =>
      Effect.gen(function* () {
        const primaryKey = "Counter/a/Add/1"
        const first = yield* save(storages, request(), { primaryKey })
        // Saves another request with that key, and returns the original's id and last reply.
        const saveDuplicate = Effect.map(
          storages.messages.saveEnvelope({ envelope: request(), primaryKey, deliverAt: null }),
          (result) => {
            assert.strictEqual(result._tag, "Duplicate")
            return result._tag === "Duplicate"
              ? [String(result.originalId), Option.getOrNull(result.lastReceivedReply)]
              : []
          }
        )
        assert.deepStrictEqual(yield* saveDuplicate, [first.requestId, null])
        const reply = finalReply(first)
        yield* storages.messages.saveReply(reply)
        assert.deepStrictEqual(yield* saveDuplicate, [first.requestId, reply])

        // The key leads to the original, and another key leads to nothing.
        const known = yield* storages.messages.requestIdForPrimaryKey(primaryKey)
        assert.deepStrictEqual(Option.map(known, String), Option.some(first.requestId))
        assert.isTrue(Option.isNone(yield* storages.messages.requestIdForPrimaryKey("Counter/a/Add/2")))
      }))

    test("after its final reply, a request is not read, and a second final reply is refused", (storages) =>
      Effect.gen(function* () {
        const saved = yield* save(storages)
        const reply = finalReply(saved)
        yield* storages.messages.saveReply(reply)
        const error = yield* Effect.flip(storages.messages.saveReply(finalReply(saved, 2)))
        assert.strictEqual(error._tag, "PersistenceError")
        assert.deepStrictEqual(yield* storages.messages.repliesFor([saved.requestId]), [reply])
        assert.deepStrictEqual(yield* read(storages), [])
      }))

    test("saving a reply to a request that is not stored succeeds", (storages) =>
      storages.messages.saveReply(finalReply(request())))

    test("the request of a stream can be read again only after its last chunk is acknowledged", (storages) =>
      Effect.gen(function* () {
        const stream = yield* save(storages)
        yield* read(storages)
        const firstChunk = chunk(stream, 0)
        const secondChunk = chunk(stream, 1)

        // The client can fetch the first chunk. Until it acknowledges that, even a reset brings no request.
        yield* storages.messages.saveReply(firstChunk)
        assert.deepStrictEqual(yield* storages.messages.repliesFor([stream.requestId]), [firstChunk])
        yield* storages.messages.resetShards([...shards])
        assert.deepStrictEqual(yield* read(storages), [])

        // After the acknowledgement, the client no longer gets the chunk. The runner reads the request,
        // together with the chunk after which it must continue.
        const acknowledgement = acknowledge(stream, firstChunk.id)
        yield* storages.messages.saveEnvelope({
          envelope: acknowledgement,
          primaryKey: null,
          deliverAt: null
        })
        assert.deepStrictEqual(yield* storages.messages.repliesFor([stream.requestId]), [])
        const messages = yield* storages.messages.unprocessedMessages([...shards], now)
        assert.deepStrictEqual(messages, [
          { envelope: stream, lastSentReply: Option.some(firstChunk) },
          { envelope: acknowledgement, lastSentReply: Option.none() }
        ])

        // The stream continues.
        yield* storages.messages.saveReply(secondChunk)
        assert.deepStrictEqual(yield* storages.messages.repliesFor([stream.requestId]), [secondChunk])
      }))

    test("an interrupt is read once, after its request", (storages) =>
      Effect.gen(function* () {
        const saved = yield* save(storages)
        assert.deepStrictEqual(yield* read(storages), [saved])
        const envelope = interrupt(saved)
        yield* storages.messages.saveEnvelope({ envelope, primaryKey: null, deliverAt: null })
        assert.deepStrictEqual(yield* read(storages), [envelope])
        assert.deepStrictEqual(yield* read(storages), [])
      }))

    test("clearing its replies reopens a request, unless another reply was expected", (storages) =>
      Effect.gen(function* () {
        const saved = yield* save(storages)
        yield* read(storages)
        const reply = finalReply(saved)
        yield* storages.messages.saveReply(reply)
        const requestId = Snowflake.Snowflake(saved.requestId)

        // If the stored reply is not the expected one, nothing happens.
        yield* storages.messages.clearReplies(requestId, { expectedReplyId: Snowflake.Snowflake(newId()) })
        assert.deepStrictEqual(yield* read(storages), [])

        // If it is the expected one, it is cleared.
        yield* storages.messages.clearReplies(requestId, { expectedReplyId: Snowflake.Snowflake(reply.id) })
        assert.deepStrictEqual(yield* read(storages), [saved])
        assert.deepStrictEqual(yield* storages.messages.repliesForUnfiltered([saved.requestId]), [])

        // Without an expectation, any reply is cleared.
        yield* storages.messages.saveReply(finalReply(saved, 2))
        yield* storages.messages.clearReplies(requestId)
        assert.deepStrictEqual(yield* read(storages), [saved])
      }))

    /** The entity "a" gets an answered "Add" and a "Get" with a key, and the entity "b" gets an "Add". */
    const saveRequestsToTwoEntities = Effect.fnUntraced(function* (storages: Storages) {
      const add = yield* save(storages)
      yield* save(storages, request(address(), "Get"), { primaryKey: "Counter/a/Get/1" })
      const toB = yield* save(storages, request(address("b")))
      yield* storages.messages.saveReply(finalReply(add))
      const listAdds = storages.messages.requestsForAddress({ address: entityAddress("a"), tag: "Add" })
      return { add, listAdds, toB }
    })

    test("an entity's requests can be listed by their tag", (storages) =>
      Effect.gen(function* () {
        const { add, listAdds } = yield* saveRequestsToTwoEntities(storages)
        assert.deepStrictEqual(yield* listAdds, [add])
      }))

    test("clearing an entity deletes its requests, replies and keys, and no others", (storages) =>
      Effect.gen(function* () {
        const { add, listAdds, toB } = yield* saveRequestsToTwoEntities(storages)
        yield* storages.messages.clearAddress(entityAddress("a"))
        assert.deepStrictEqual(yield* listAdds, [])
        assert.deepStrictEqual(yield* storages.messages.repliesFor([add.requestId]), [])
        assert.isTrue(Option.isNone(yield* storages.messages.requestIdForPrimaryKey("Counter/a/Get/1")))
        assert.deepStrictEqual(yield* read(storages), [toB])
      }))

    test("deleteProcessed deletes the finished requests of one entity type, the oldest first", (storages) =>
      Effect.gen(function* () {
        const oldest = yield* save(storages)
        const middle = yield* save(storages)
        const newest = yield* save(storages)
        const unfinished = yield* save(storages)
        const ofOtherType = yield* save(storages, request(address("a", "Other")))
        for (const finished of [oldest, middle, newest, ofOtherType])
          yield* storages.messages.saveReply(finalReply(finished))
        const deleteCounters = (options: { readonly completedBefore: number; readonly limit: number }) =>
          storages.messages.deleteProcessed({ entityType: "Counter", ...options })

        // Nothing has finished before the time 0.
        assert.strictEqual(yield* deleteCounters({ completedBefore: 0, limit: 10 }), 0)

        // A limit of two spares the newest request.
        assert.strictEqual(yield* deleteCounters({ completedBefore: Infinity, limit: 2 }), 2)
        const repliesLeft = yield* storages.messages.repliesFor([oldest.requestId, newest.requestId])
        assert.deepStrictEqual(
          repliesLeft.map(({ requestId }) => requestId),
          [newest.requestId]
        )

        // The next call deletes that one, but neither the unfinished request nor that of the other type.
        assert.strictEqual(yield* deleteCounters({ completedBefore: Infinity, limit: 2 }), 1)
        assert.deepStrictEqual(yield* read(storages), [unfinished])
        assert.lengthOf(yield* storages.messages.repliesFor([ofOtherType.requestId]), 1)
      }))

    test("the final replies of a transaction are saved only if it succeeds", (storages) =>
      Effect.gen(function* () {
        const first = yield* save(storages)
        const second = yield* save(storages)
        const answerBoth = Effect.andThen(
          storages.messages.saveReply(finalReply(first)),
          storages.messages.saveReply(finalReply(second))
        )
        const replies = storages.messages.repliesFor([first.requestId, second.requestId])

        yield* Effect.exit(storages.messages.withTransaction(Effect.andThen(answerBoth, Effect.fail("no"))))
        assert.lengthOf(yield* replies, 0)

        // The replies of a nested transaction are saved too.
        yield* storages.messages.withTransaction(storages.messages.withTransaction(answerBoth))
        assert.lengthOf(yield* replies, 2)
      }))
  })

  describe(`runners in ${name}`, () => {
    const one = RunnerAddress.make("one", 1)
    const two = RunnerAddress.make("two", 2)
    const runner = (runnerAddress: RunnerAddress.RunnerAddress) =>
      Runner.make({ address: runnerAddress, groups: ["default"], weight: 1 })
    const shard1 = ShardId.make("default", 1)
    const shard2 = ShardId.make("default", 2)
    const shard3 = ShardId.make("default", 3)
    const allShards = [shard1, shard2, shard3]
    /** The sorted names of the shards that `acquire` or `refresh` reports as held by the runner. */
    const names = (held: ReadonlyArray<ShardId.ShardId>) => held.map(String).toSorted()

    // `register` takes whether the runner is healthy, and returns its machine id, which Effect puts into the
    // ids of the runner's messages.
    test("each runner has its own machine id, also after it was registered again", ({ runners }) =>
      Effect.gen(function* () {
        const first = yield* runners.register(runner(one), true)
        const second = yield* runners.register(runner(two), true)
        assert.notStrictEqual(first, second)
        assert.strictEqual(yield* runners.register(runner(one), true), first)
      }))

    test("runners are listed with their health until they leave or their registration expires", ({
      expire,
      runners
    }) =>
      Effect.gen(function* () {
        yield* runners.register(runner(one), true)
        yield* runners.register(runner(two), true)
        yield* runners.setRunnerHealth(two, false)
        const listed = Effect.map(runners.getRunners, (all) =>
          all.map(([{ address }, isHealthy]) => [address.host, isHealthy])
        )
        assert.sameDeepMembers(yield* listed, [
          ["one", true],
          ["two", false]
        ])

        // The first runner leaves.
        yield* runners.unregister(one)
        assert.deepStrictEqual(yield* listed, [["two", false]])

        // It comes back, and both registrations expire. Only the first runner then renews its own.
        yield* runners.register(runner(one), true)
        yield* expire
        yield* runners.refresh(one, [])
        assert.deepStrictEqual(yield* listed, [["one", true]])
      }))

    test("a shard has one holder until it is released", ({ runners }) =>
      Effect.gen(function* () {
        // The second runner gets only the shard that the first one does not hold.
        assert.deepStrictEqual(names(yield* runners.acquire(one, [shard1, shard2])), [
          "default:1",
          "default:2"
        ])
        assert.deepStrictEqual(names(yield* runners.acquire(two, allShards)), ["default:3"])
        assert.deepStrictEqual(names(yield* runners.refresh(one, allShards)), ["default:1", "default:2"])

        // Both release a shard of the first runner, but only the holder's release counts.
        yield* runners.release(two, shard1)
        yield* runners.release(one, shard2)
        assert.deepStrictEqual(names(yield* runners.acquire(two, allShards)), ["default:2", "default:3"])

        // The second runner releases all of its shards.
        yield* runners.releaseAll(two)
        assert.deepStrictEqual(names(yield* runners.acquire(one, allShards)), [
          "default:1",
          "default:2",
          "default:3"
        ])
      }))

    test("another runner can acquire an expired lock, and the old holder then can't refresh it", ({
      expire,
      runners
    }) =>
      Effect.gen(function* () {
        yield* runners.acquire(one, allShards)
        yield* expire
        assert.deepStrictEqual(names(yield* runners.acquire(two, [shard2, shard3])), [
          "default:2",
          "default:3"
        ])
        assert.deepStrictEqual(names(yield* runners.refresh(one, allShards)), ["default:1"])
      }))
  })
}
