/**
 * Tests the message storage at its limits: messages that are too large for the log, a log that answers late
 * or never, and reads that don't fit into one query.
 *
 * The state machine is the real `ClusterMachine`, in memory. Wrappers around its methods imitate the log's
 * size limit and its faults. The first group of tests runs a whole runner of Effect's cluster on a test
 * clock, and the second calls the storage directly.
 *
 * `VirtualRunner.layer` is that runner, which has no sockets. A _chunk_ is a reply that carries a part of a
 * stream. The client acknowledges each chunk.
 */
import { fromReason, CommandTooLarge, OutcomeUnknown, Overloaded } from "@effect-raft/core/RaftError"
import { assert, describe, it } from "@effect/vitest"
import * as ClusterSchema from "effect/cluster/ClusterSchema"
import * as ClusterWorkflowEngine from "effect/cluster/ClusterWorkflowEngine"
import * as Entity from "effect/cluster/Entity"
import * as EntityAddress from "effect/cluster/EntityAddress"
import * as EntityId from "effect/cluster/EntityId"
import * as EntityType from "effect/cluster/EntityType"
import * as ShardId from "effect/cluster/ShardId"
import * as Snowflake from "effect/cluster/Snowflake"
import * as Cause from "effect/Cause"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as Workflow from "effect/workflow/Workflow"
import { ClusterMachine } from "../../src/ClusterMachine.ts"
import { runKey } from "../../src/internal/machine/Message.ts"
import * as RaftMessageStorage from "../../src/internal/storage/RaftMessageStorage.ts"
import { LocalRunner } from "../../src/internal/storage/LocalRunner.ts"
import { acknowledge, address, chunk, finalReply, newId, request } from "../support/Messages.ts"
import * as VirtualRunner from "../support/VirtualRunner.ts"

/** The size limit of a command in `sizeLimitedMachine`. A text of this length makes a message too large. */
const maxCommandBytes = 10_000

/** The default size limit of a query on a real node. */
const maxQueryBytes = 1024 * 1024

const lostAnswer = fromReason(new OutcomeUnknown({ detail: "test" }))
const overloaded = fromReason(new Overloaded({ bound: "maxCalls", limit: 8 }))

type Methods = ClusterMachine["Service"]

/** The in-memory state machine, with some of its methods replaced. */
const machineWith = (overrides: (original: Methods) => Partial<Methods>) =>
  Layer.effect(
    ClusterMachine,
    Effect.map(ClusterMachine, (original) => ({ ...original, ...overrides(original) }))
  ).pipe(Layer.provide(ClusterMachine.layerMemory))

/** The failure with which a node refuses a command that is too large; `undefined` if the command fits. */
const refusalIfTooLarge = (payload: unknown) => {
  const bytes = JSON.stringify(payload).length
  if (bytes <= maxCommandBytes) return undefined
  return Effect.fail(fromReason(new CommandTooLarge({ bytes, maxBytes: maxCommandBytes })))
}

/** A state machine that refuses requests and replies above `maxCommandBytes`. */
const sizeLimitedMachine = machineWith((original) => ({
  SaveReplies: (...args) => refusalIfTooLarge(args[0]) ?? original.SaveReplies(...args),
  SaveRequest: (...args) => refusalIfTooLarge(args[0]) ?? original.SaveRequest(...args)
}))

/** An entity whose messages are stored. `Read` has one reply, and `Pages` answers with a stream. */
const Library = Entity.make("Library", [
  Rpc.make("Read", { success: Schema.String }),
  Rpc.make("Pages", { success: Schema.String, stream: true })
]).annotateRpcs(ClusterSchema.Persisted, true)

/** Advances the test clock until the fiber ends, but at most by a minute. Returns whether it has ended. */
const waitUpToAMinute = Effect.fnUntraced(function* <A, E>(fiber: Fiber.Fiber<A, E>) {
  for (let i = 0; i < 600 && fiber.pollUnsafe() === undefined; i++) yield* TestClock.adjust("100 millis")
  return fiber.pollUnsafe() !== undefined
})

/** Runs the effect while the test clock advances, and fails the test if it takes more than a minute. */
const runWithinAMinute = Effect.fnUntraced(function* <A, E, R>(effect: Effect.Effect<A, E, R>) {
  const fiber = yield* Effect.forkChild(effect)
  if (yield* waitUpToAMinute(fiber)) return yield* Fiber.join(fiber)
  // The fiber's finalizers may wait for timers too, so the clock must go on while it is interrupted.
  yield* Effect.forkChild(Fiber.interrupt(fiber))
  yield* waitUpToAMinute(fiber)
  return assert.fail("it does not end")
})

/** The cause of a failure as text. It is empty for a success. */
const failureTextOf = (result: Exit.Exit<unknown, unknown>) =>
  Exit.isFailure(result) ? Cause.pretty(result.cause) : ""

describe("with a whole runner", () => {
  it.effect("a caller gets a defect if the reply is too large for the log, and the handler runs once", () => {
    let runs = 0
    const library = Library.toLayer({
      Read: () =>
        Effect.sync(() => {
          runs += 1
          return "x".repeat(maxCommandBytes)
        }),
      Pages: () => Stream.empty
    }).pipe(Layer.provideMerge(VirtualRunner.layer("one", sizeLimitedMachine)))
    return Effect.gen(function* () {
      const client = (yield* Library.client)("a")
      const fiber = yield* Effect.forkChild(client.Read())
      yield* waitUpToAMinute(fiber)
      const result = fiber.pollUnsafe()
      assert.isDefined(result)
      assert.match(failureTextOf(result), /The reply takes \d+ bytes/)
      assert.strictEqual(runs, 1)
      yield* Fiber.interrupt(fiber)
    }).pipe(Effect.provide(library))
  })

  it.effect(
    "a caller in the same process gets the stored defect if a transaction's reply is too large",
    () => {
      let runs = 0
      const Transactional = Library.annotateRpcs(ClusterSchema.WithTransaction, true)
      const library = Transactional.toLayer({
        // Only the second reply is too large.
        Read: () =>
          Effect.sync(() => {
            runs += 1
            return runs === 2 ? "x".repeat(maxCommandBytes) : "text"
          }),
        Pages: () => Stream.empty
      }).pipe(Layer.provideMerge(VirtualRunner.layer("one", sizeLimitedMachine)))
      return Effect.gen(function* () {
        const client = (yield* Transactional.client)("a")
        // After the first call the runner has the shard, and so it hands later replies directly to the
        // caller.
        yield* client.Read()
        const result = yield* Effect.exit(client.Read())
        assert.match(failureTextOf(result), /The reply takes \d+ bytes/)
        // The entity still works, and has handled each of the three calls once.
        assert.strictEqual(yield* client.Read(), "text")
        assert.strictEqual(runs, 3)
      }).pipe(Effect.provide(library), runWithinAMinute)
    }
  )

  it.effect(
    "a stream ends with a defect if a chunk is too large for the log, and its entity continues",
    () => {
      const library = Library.toLayer({
        Read: () => Effect.succeed("text"),
        Pages: () => Stream.make("first", "x".repeat(maxCommandBytes), "last").pipe(Stream.rechunk(1))
      }).pipe(Layer.provideMerge(VirtualRunner.layer("one", sizeLimitedMachine)))
      return Effect.gen(function* () {
        const client = (yield* Library.client)("a")
        const pages: Array<string> = []
        const readPages = Stream.runForEach(client.Pages(), (page) => Effect.sync(() => pages.push(page)))
        const result = yield* Effect.exit(readPages)
        assert.match(failureTextOf(result), /The reply takes \d+ bytes/)
        assert.deepStrictEqual(pages, ["first"])
        assert.strictEqual(yield* client.Read(), "text")
      }).pipe(Effect.provide(library), runWithinAMinute)
    }
  )

  it.effect.each([
    // This is longer than the 5 seconds after which most calls of the storage time out.
    { delay: "8 seconds", config: {} },
    // The saving of a reply times out when the shard locks expire, which by default is after 35 seconds.
    { delay: "40 seconds", config: { shardLockExpiration: "2 minutes" } }
  ] as const)(
    "a stream delivers each chunk once although saving one has an unknown outcome, and then takes $delay",
    ({ config, delay }) => {
      // Each fault in turn hits one call, after that call has saved its replies.
      const faults = [Effect.fail(lostAnswer), Effect.sleep(delay)]
      const unreliableMachine = machineWith((original) => ({
        SaveReplies: (...args) =>
          Effect.tap(original.SaveReplies(...args), () => faults.shift() ?? Effect.void)
      }))
      const library = Library.toLayer({
        Read: () => Effect.succeed("text"),
        Pages: () => Stream.make("1", "2", "3").pipe(Stream.rechunk(1))
      }).pipe(Layer.provideMerge(VirtualRunner.layer("one", unreliableMachine, config)))
      return Effect.gen(function* () {
        const client = (yield* Library.client)("a")
        assert.deepStrictEqual(yield* Stream.runCollect(client.Pages()), ["1", "2", "3"])
        assert.isEmpty(faults)
      }).pipe(Effect.provide(library), runWithinAMinute)
    }
  )

  it.effect(
    "a stream delivers each chunk once if saving one has an unknown outcome, and is then refused",
    () => {
      let callCount = 0
      const unreliableMachine = machineWith((original) => ({
        SaveReplies: (...args) =>
          Effect.suspend(() => {
            callCount++
            const save = original.SaveReplies(...args)
            // The first call saves its chunk, and loses the answer. Its repetition has no effect.
            if (callCount === 1) return Effect.andThen(save, Effect.fail(lostAnswer))
            if (callCount === 2) return Effect.fail(overloaded)
            return save
          })
      }))
      const library = Library.toLayer({
        Read: () => Effect.succeed("text"),
        Pages: () => Stream.make("1", "2", "3").pipe(Stream.rechunk(1))
      }).pipe(Layer.provideMerge(VirtualRunner.layer("one", unreliableMachine)))
      return Effect.gen(function* () {
        const client = (yield* Library.client)("a")
        assert.deepStrictEqual(yield* Stream.runCollect(client.Pages()), ["1", "2", "3"])
      }).pipe(Effect.provide(library), runWithinAMinute)
    }
  )

  it.effect("a runner stops within a minute although the saving of a reply never gets an answer", () => {
    const silentMachine = machineWith(() => ({ SaveReplies: () => Effect.never }))
    const library = Library.toLayer({
      Read: () => Effect.succeed("text"),
      Pages: () => Stream.empty
    }).pipe(Layer.provideMerge(VirtualRunner.layer("one", silentMachine)))
    // When the caller gives up, the layer closes and the runner stops. `runWithinAMinute` times that too.
    return Effect.gen(function* () {
      const client = (yield* Library.client)("a")
      yield* Effect.timeoutOption(client.Read(), "5 seconds")
    }).pipe(Effect.provide(library), runWithinAMinute)
  })

  it.effect("a workflow ends with a defect if it starts another one with a payload that is too large", () => {
    const definition = {
      payload: { text: Schema.String },
      success: Schema.String,
      idempotencyKey: ({ text }: { text: string }) => String(text.length)
    }
    const Child = Workflow.make("Child", definition)
    const Parent = Workflow.make("Parent", definition)
    // The parent's text fits into a command. The child gets it 100 times, which is twice the limit.
    const parentText = "x".repeat(maxCommandBytes / 50)
    const workflows = Layer.merge(
      Child.toLayer(({ text }) => Effect.succeed(`${text.length}`)),
      Parent.toLayer(({ text }) => Child.execute({ text: text.repeat(100) }))
    ).pipe(
      Layer.provideMerge(ClusterWorkflowEngine.layer),
      Layer.provideMerge(VirtualRunner.layer("one", sizeLimitedMachine))
    )
    return Effect.gen(function* () {
      const fiber = yield* Effect.forkChild(Effect.exit(Parent.execute({ text: parentText })))
      yield* waitUpToAMinute(fiber)
      assert.isDefined(fiber.pollUnsafe())
      assert.match(failureTextOf(yield* Fiber.join(fiber)), /The request takes \d+ bytes/)
    }).pipe(Effect.provide(workflows))
  })
})

/** Builds the bottom layer of the message storage, which works with messages that are already encoded. */
const makeStorage = (options: RaftMessageStorage.Options, machine = sizeLimitedMachine) =>
  Effect.flatMap(Layer.build(Layer.merge(LocalRunner.layer, machine)), (context) =>
    Effect.provide(RaftMessageStorage.makeEncoded(options), context)
  )

type Storage = Effect.Success<ReturnType<typeof makeStorage>>

/** Saves a message that has no primary key, and is due at once. */
const save = (storage: Storage, envelope: Parameters<Storage["saveEnvelope"]>[0]["envelope"]) =>
  storage.saveEnvelope({ envelope, primaryKey: null, deliverAt: null })

/** The time of each read. No message here is delayed, so its value does not matter. */
const nowMillis = 0

/** A state machine that records in `queries` the payload of each query for replies or for unread messages. */
const makeRecordingMachine = () => {
  const queries: Array<object> = []
  const recorded = <Args extends ReadonlyArray<unknown>, A, Properties>(
    query: ((...args: Args) => A) & Properties
  ) => {
    const recordAndAsk = (...args: Args) => {
      queries.push(args[0] as object)
      return query(...args)
    }
    // A query method has properties, such as `changes`, which the wrapper needs too.
    return Object.assign(recordAndAsk, query)
  }
  const machine = machineWith((original) => ({
    RepliesTo: recorded(original.RepliesTo),
    Unprocessed: recorded(original.Unprocessed)
  }))
  return { machine, queries }
}

// `request`, `finalReply`, `chunk` and `acknowledge` build encoded messages, by default for an entity in the
// shard "default:1". `finalReply` is a request's final reply, and `newId` returns an id that no message has
// yet.
describe("with the storage alone", () => {
  it.effect(
    "a transaction whose replies are too large for the log dies, and stores a defect as the reply",
    () =>
      Effect.gen(function* () {
        const storage = yield* makeStorage({})
        const envelope = request()
        yield* save(storage, envelope)
        const saving = storage.withTransaction(
          storage.saveReply(finalReply(envelope, "x".repeat(maxCommandBytes)))
        )
        assert.isTrue(Exit.hasDies(yield* Effect.exit(saving)))
        const [reply] = yield* storage.repliesFor([envelope.requestId])
        assert.match(JSON.stringify(reply), /"Die".*The reply takes \d+ bytes/)
      })
  )

  it.effect("a read for very many entities or replies is split into queries that fit the size limit", () => {
    const { machine, queries } = makeRecordingMachine()
    // Each of the two lists below takes more than `maxQueryBytes` as JSON. Only its last item has a match, so
    // a read that stopped after its first query would find nothing.
    return Effect.gen(function* () {
      const storage = yield* makeStorage({}, machine)
      const envelope = request(address("entity 29999"))
      yield* save(storage, envelope)

      // Read the messages of 30,000 entities.
      const addresses = Array.from({ length: 30_000 }, (_, i) =>
        EntityAddress.make({
          shardId: ShardId.make("default", 1),
          entityType: EntityType.make("Counter"),
          entityId: EntityId.make(`entity ${i}`)
        })
      )
      const found = yield* storage.unprocessedMessages(["default:1"], nowMillis, { addresses })
      assert.deepStrictEqual(
        found.map((message) => message.envelope),
        [envelope]
      )

      // Read the replies to about 60,000 requests.
      yield* storage.saveReply(finalReply(envelope))
      const unknownIds = Array.from({ length: 60_000 }, () => newId())
      assert.lengthOf(yield* storage.repliesFor([newId(), ...unknownIds, envelope.requestId]), 1)

      for (const query of queries) assert.isBelow(JSON.stringify(query).length, maxQueryBytes)
    })
  })

  it.effect("a read by ids returns all of the requests, although they don't fit into one answer", () =>
    Effect.gen(function* () {
      const storage = yield* makeStorage({}, ClusterMachine.layerMemory)
      // These requests take over 10 MiB together, and an answer ends after about 4 MiB.
      const savedIds: Array<Snowflake.Snowflake> = []
      for (let i = 0; i < 12; i++) {
        const envelope = request(address(), "Add", "x".repeat(900 * 1024))
        yield* save(storage, envelope)
        savedIds.push(Snowflake.Snowflake(envelope.requestId))
      }
      // The read must also end although one of the ids is never found.
      const unknownId = Snowflake.Snowflake(newId())
      const [first, ...rest] = [...savedIds, unknownId]
      const found = yield* storage.unprocessedMessagesById([first, ...rest], nowMillis)
      assert.deepStrictEqual(
        found.map(({ envelope }) => (envelope._tag === "Request" ? envelope.requestId : "")),
        savedIds.map(String)
      )
    })
  )

  // The state machine does not know which messages a runner has read. So the runner lists their log indexes
  // in the field `known` of each query `Unprocessed`. The next two tests are about the size of that list.

  it.effect("of a stream's acknowledgements, a query lists only the last one as already read", () => {
    const { machine, queries } = makeRecordingMachine()
    return Effect.gen(function* () {
      const storage = yield* makeStorage({}, machine)
      const readAndCount = Effect.map(
        storage.unprocessedMessages(["default:1"], nowMillis),
        (found) => found.length
      )

      // The runner reads the request, and then the acknowledgement of each of ten chunks.
      const envelope = request()
      yield* save(storage, envelope)
      assert.strictEqual(yield* readAndCount, 1)
      for (let i = 0; i < 10; i++) {
        const reply = chunk(envelope, i)
        yield* storage.saveReply(reply)
        const acknowledgement = acknowledge(envelope, reply.id)
        yield* save(storage, acknowledgement)
        assert.strictEqual(yield* readAndCount, 1)
      }

      // The next query lists two messages: the request and the last acknowledgement.
      assert.strictEqual(yield* readAndCount, 0)
      const lastQuery = queries.at(-1) as { readonly known: ReadonlyArray<number> }
      assert.lengthOf(lastQuery.known, 2)
    })
  })

  it("a query that lists 300,000 messages as already read fits the size limit, and decodes unchanged", () => {
    const codec = ClusterMachine.internals.machine.query
    const query = {
      _tag: "Unprocessed",
      runner: "one",
      shards: ["default:1"],
      entities: null,
      nowMillis,
      // Every fifth index of a log with over ten million entries. As JSON, they would take 2.7 MB.
      known: Array.from({ length: 300_000 }, (_, i) => 1e7 + 5 * i),
      limit: 1
    }
    const bytes = codec.encode(query)
    assert.isBelow(bytes.byteLength, maxQueryBytes)
    assert.deepStrictEqual(codec.decode(bytes), query)
  })

  it.effect("with an infinite keepFinished, requests can be saved, and a finished workflow is kept", () =>
    Effect.gen(function* () {
      const storage = yield* makeStorage({ keepFinished: Duration.infinity })
      const saved = yield* save(storage, request())
      assert.strictEqual(saved._tag, "Success")

      // A year after a workflow has ended, a request to run it is still a duplicate.
      const workflow = address("a", "Workflow/Order")
      const primaryKey = runKey(workflow.entityType, workflow.entityId)
      const run = request(workflow, "run")
      yield* storage.saveEnvelope({ envelope: run, primaryKey, deliverAt: null })
      yield* storage.saveReply(finalReply(run))
      yield* TestClock.adjust(Duration.days(365))
      const again = yield* storage.saveEnvelope({
        envelope: request(workflow, "run"),
        primaryKey,
        deliverAt: null
      })
      assert.strictEqual(again._tag, "Duplicate")
    })
  )
})
