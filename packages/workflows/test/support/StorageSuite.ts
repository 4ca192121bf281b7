/**
 * What Effect's cluster expects of its storage. The suite also runs against Effect's own SQL storage, so that
 * it is known to be fair.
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
import { acknowledge, address, chunk, exit, id, interrupt, request, shards } from "./Messages.ts"

export interface Storages {
  readonly messages: Encoded
  readonly runners: RunnerStorage["Service"]
  /** Lets the registrations of all runners and the locks of all shards expire. */
  readonly expire: Effect.Effect<void>
}

const now = Date.UTC(2026, 0, 2)

const entityAddress = (name: string) => {
  const { entityId, entityType, shardId } = address(name)
  return EntityAddress.make({
    shardId: ShardId.make(shardId.group, shardId.id),
    entityType: EntityType.make(entityType),
    entityId: EntityId.make(entityId)
  })
}

export const describeStorage = (name: string, make: Effect.Effect<Storages, never, Scope.Scope>): void => {
  const test = (title: string, run: (storages: Storages) => Effect.Effect<void, unknown>) =>
    it.effect(title, () => Effect.flatMap(make, run))

  describe(`messages in ${name}`, () => {
    const save = (
      { messages }: Storages,
      envelope = request(),
      { deliverAt = null, primaryKey = null }: { deliverAt?: number | null; primaryKey?: string | null } = {}
    ) => Effect.as(messages.saveEnvelope({ envelope, primaryKey, deliverAt }), envelope)
    const read = (
      { messages }: Storages,
      options?: Parameters<Encoded["unprocessedMessages"]>[2],
      at = now
    ) =>
      Effect.map(messages.unprocessedMessages([...shards], at, options), (found) =>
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
        const a = yield* save(storages)
        const b = yield* save(storages, request(address("b")))
        yield* read(storages)
        yield* storages.messages.resetShards(["default:2"])
        assert.deepStrictEqual(yield* read(storages), [b])
        yield* storages.messages.resetAddresses([entityAddress("a")])
        assert.deepStrictEqual(yield* read(storages), [a])
        yield* storages.messages.resetRequests([Snowflake.Snowflake(b.requestId)])
        assert.deepStrictEqual(yield* read(storages), [b])
      }))

    test("reading the messages of some entities leaves the others unread", (storages) =>
      Effect.gen(function* () {
        const a = yield* save(storages)
        const b = yield* save(storages, request(address("b")))
        assert.deepStrictEqual(yield* read(storages, { addresses: [entityAddress("b")] }), [b])
        assert.deepStrictEqual(yield* read(storages), [a])
      }))

    test("a read for an address ignores the same entity in another shard", (storages) =>
      Effect.gen(function* () {
        const first = yield* save(storages)
        yield* save(storages, request({ ...address(), shardId: address("b").shardId }))
        assert.deepStrictEqual(yield* read(storages, { addresses: [entityAddress("a")] }), [first])
      }))

    test("a delayed request is read when it is due", (storages) =>
      Effect.gen(function* () {
        const delayed = yield* save(storages, request(), { deliverAt: now + 10 })
        const due = yield* save(storages, request(), { deliverAt: now })
        assert.deepStrictEqual(yield* read(storages), [due])
        const ids = [Snowflake.Snowflake(delayed.requestId)] as const
        assert.deepStrictEqual(yield* storages.messages.unprocessedMessagesById([...ids], now), [])
        assert.deepStrictEqual(yield* read(storages, undefined, now + 10), [delayed])
        assert.lengthOf(yield* storages.messages.unprocessedMessagesById([...ids], now + 10), 1)
      }))

    test("a request with the key of an earlier one is a duplicate, and gets its last reply", (storages) =>
      Effect.gen(function* () {
        const primaryKey = "Counter/a/Add/1"
        const first = yield* save(storages, request(), { primaryKey })
        const repeat = Effect.map(
          storages.messages.saveEnvelope({ envelope: request(), primaryKey, deliverAt: null }),
          (result) => {
            assert.strictEqual(result._tag, "Duplicate")
            return result._tag === "Duplicate"
              ? [String(result.originalId), Option.getOrNull(result.lastReceivedReply)]
              : []
          }
        )
        assert.deepStrictEqual(yield* repeat, [first.requestId, null])
        const reply = exit(first)
        yield* storages.messages.saveReply(reply)
        assert.deepStrictEqual(yield* repeat, [first.requestId, reply])
        const known = yield* storages.messages.requestIdForPrimaryKey(primaryKey)
        assert.deepStrictEqual(Option.map(known, String), Option.some(first.requestId))
        assert.isTrue(Option.isNone(yield* storages.messages.requestIdForPrimaryKey("Counter/a/Add/2")))
      }))

    test("a request has one final reply, and is not read after it", (storages) =>
      Effect.gen(function* () {
        const one = yield* save(storages)
        const reply = exit(one)
        yield* storages.messages.saveReply(reply)
        const error = yield* Effect.flip(storages.messages.saveReply(exit(one, 2)))
        assert.strictEqual(error._tag, "PersistenceError")
        assert.deepStrictEqual(yield* storages.messages.repliesFor([one.requestId]), [reply])
        assert.deepStrictEqual(yield* read(storages), [])
        // Its request does not exist.
        yield* storages.messages.saveReply(exit(request()))
      }))

    test("a stream continues when the client has acknowledged its last chunk", (storages) =>
      Effect.gen(function* () {
        const one = yield* save(storages)
        yield* read(storages)
        const [first, second] = [chunk(one, 0), chunk(one, 1)]
        yield* storages.messages.saveReply(first)
        assert.deepStrictEqual(yield* storages.messages.repliesFor([one.requestId]), [first])
        yield* storages.messages.resetShards([...shards])
        assert.deepStrictEqual(yield* read(storages), [])
        const received = acknowledge(one, first.id)
        yield* storages.messages.saveEnvelope({ envelope: received, primaryKey: null, deliverAt: null })
        assert.deepStrictEqual(yield* storages.messages.repliesFor([one.requestId]), [])
        const messages = yield* storages.messages.unprocessedMessages([...shards], now)
        assert.deepStrictEqual(messages, [
          { envelope: one, lastSentReply: Option.some(first) },
          { envelope: received, lastSentReply: Option.none() }
        ])
        yield* storages.messages.saveReply(second)
        assert.deepStrictEqual(yield* storages.messages.repliesFor([one.requestId]), [second])
      }))

    test("an interrupt is read once, after its request", (storages) =>
      Effect.gen(function* () {
        const one = yield* save(storages)
        assert.deepStrictEqual(yield* read(storages), [one])
        const envelope = interrupt(one)
        yield* storages.messages.saveEnvelope({ envelope, primaryKey: null, deliverAt: null })
        assert.deepStrictEqual(yield* read(storages), [envelope])
        assert.deepStrictEqual(yield* read(storages), [])
      }))

    test("a request without its reply is read again, if the reply is the expected one", (storages) =>
      Effect.gen(function* () {
        const one = yield* save(storages)
        yield* read(storages)
        const reply = exit(one)
        yield* storages.messages.saveReply(reply)
        const requestId = Snowflake.Snowflake(one.requestId)
        yield* storages.messages.clearReplies(requestId, { expectedReplyId: Snowflake.Snowflake(id()) })
        assert.deepStrictEqual(yield* read(storages), [])
        yield* storages.messages.clearReplies(requestId, { expectedReplyId: Snowflake.Snowflake(reply.id) })
        assert.deepStrictEqual(yield* read(storages), [one])
        assert.deepStrictEqual(yield* storages.messages.repliesForUnfiltered([one.requestId]), [])
        yield* storages.messages.saveReply(exit(one, 2))
        yield* storages.messages.clearReplies(requestId)
        assert.deepStrictEqual(yield* read(storages), [one])
      }))

    test("an entity can be cleared, and its requests can be listed by their tag", (storages) =>
      Effect.gen(function* () {
        const one = yield* save(storages)
        yield* save(storages, request(address(), "Get"), { primaryKey: "Counter/a/Get/1" })
        const other = yield* save(storages, request(address("b")))
        yield* storages.messages.saveReply(exit(one))
        const listed = storages.messages.requestsForAddress({ address: entityAddress("a"), tag: "Add" })
        assert.deepStrictEqual(yield* listed, [one])
        yield* storages.messages.clearAddress(entityAddress("a"))
        assert.deepStrictEqual(yield* listed, [])
        assert.deepStrictEqual(yield* storages.messages.repliesFor([one.requestId]), [])
        assert.isTrue(Option.isNone(yield* storages.messages.requestIdForPrimaryKey("Counter/a/Get/1")))
        assert.deepStrictEqual(yield* read(storages), [other])
      }))

    test("finished requests of one type of entity are deleted, the oldest first", (storages) =>
      Effect.gen(function* () {
        const requests = [yield* save(storages), yield* save(storages), yield* save(storages)]
        const open = yield* save(storages)
        const other = yield* save(storages, request(address("a", "Other")))
        for (const one of [...requests, other]) yield* storages.messages.saveReply(exit(one))
        const deleteBefore = (completedBefore: number, limit: number) =>
          storages.messages.deleteProcessed({ entityType: "Counter", completedBefore, limit })
        assert.strictEqual(yield* deleteBefore(0, 10), 0)
        assert.strictEqual(yield* deleteBefore(Infinity, 2), 2)
        const left = yield* storages.messages.repliesFor([requests[0]!.requestId, requests[2]!.requestId])
        assert.deepStrictEqual(
          left.map(({ requestId }) => requestId),
          [requests[2]!.requestId]
        )
        assert.strictEqual(yield* deleteBefore(Infinity, 2), 1)
        assert.deepStrictEqual(yield* read(storages), [open])
        assert.lengthOf(yield* storages.messages.repliesFor([other.requestId]), 1)
      }))

    test("the final replies of a transaction are saved only if it succeeds", (storages) =>
      Effect.gen(function* () {
        const [one, two] = [yield* save(storages), yield* save(storages)]
        const both = Effect.andThen(
          storages.messages.saveReply(exit(one)),
          storages.messages.saveReply(exit(two))
        )
        const replies = storages.messages.repliesFor([one.requestId, two.requestId])
        yield* Effect.exit(storages.messages.withTransaction(Effect.andThen(both, Effect.fail("no"))))
        assert.lengthOf(yield* replies, 0)
        yield* storages.messages.withTransaction(storages.messages.withTransaction(both))
        assert.lengthOf(yield* replies, 2)
      }))
  })

  describe(`runners in ${name}`, () => {
    const [one, two] = [RunnerAddress.make("one", 1), RunnerAddress.make("two", 2)]
    const runner = (runnerAddress: RunnerAddress.RunnerAddress) =>
      Runner.make({ address: runnerAddress, groups: ["default"], weight: 1 })
    const ids = [1, 2, 3].map((number) => ShardId.make("default", number))
    const names = (found: ReadonlyArray<ShardId.ShardId>) => found.map(String).toSorted()

    test("each runner has its own machine id, also after it was registered again", ({ runners }) =>
      Effect.gen(function* () {
        const first = yield* runners.register(runner(one), true)
        const second = yield* runners.register(runner(two), true)
        assert.notStrictEqual(first, second)
        assert.strictEqual(yield* runners.register(runner(one), true), first)
      }))

    test("runners are listed with their health until they leave or are silent", ({ expire, runners }) =>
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
        yield* runners.unregister(one)
        assert.deepStrictEqual(yield* listed, [["two", false]])
        yield* runners.register(runner(one), true)
        yield* expire
        yield* runners.refresh(one, [])
        assert.deepStrictEqual(yield* listed, [["one", true]])
      }))

    test("a shard has one holder until it is released", ({ runners }) =>
      Effect.gen(function* () {
        assert.deepStrictEqual(names(yield* runners.acquire(one, ids.slice(0, 2))), [
          "default:1",
          "default:2"
        ])
        assert.deepStrictEqual(names(yield* runners.acquire(two, ids)), ["default:3"])
        assert.deepStrictEqual(names(yield* runners.refresh(one, ids)), ["default:1", "default:2"])
        yield* runners.release(two, ids[0]!)
        yield* runners.release(one, ids[1]!)
        assert.deepStrictEqual(names(yield* runners.acquire(two, ids)), ["default:2", "default:3"])
        yield* runners.releaseAll(two)
        assert.deepStrictEqual(names(yield* runners.acquire(one, ids)), [
          "default:1",
          "default:2",
          "default:3"
        ])
      }))

    test("a lock that expired goes to another runner, and is not taken back", ({ expire, runners }) =>
      Effect.gen(function* () {
        yield* runners.acquire(one, ids)
        yield* expire
        assert.deepStrictEqual(names(yield* runners.acquire(two, ids.slice(1))), ["default:2", "default:3"])
        assert.deepStrictEqual(names(yield* runners.refresh(one, ids)), ["default:1"])
      }))
  })
}
