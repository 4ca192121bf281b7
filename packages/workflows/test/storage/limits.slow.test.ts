/** Messages at the limits of the log and of the options. */
import { fromReason, CommandTooLarge, OutcomeUnknown } from "@effect-raft/core/RaftError"
import { assert, it } from "@effect/vitest"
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
import * as RaftMessageStorage from "../../src/internal/storage/RaftMessageStorage.ts"
import { LocalRunner } from "../../src/internal/storage/LocalRunner.ts"
import { acknowledge, address, chunk, exit, id, request } from "../support/Messages.ts"
import * as VirtualRunner from "../support/VirtualRunner.ts"

const maxBytes = 10_000

const rejection = (payload: unknown) => {
  const bytes = JSON.stringify(payload).length
  return bytes > maxBytes ? Effect.fail(fromReason(new CommandTooLarge({ bytes, maxBytes }))) : undefined
}

/** A state machine whose log refuses large commands. */
const machine = Layer.effect(
  ClusterMachine,
  Effect.map(ClusterMachine, (service) => ({
    ...service,
    SaveReplies: (...args: Parameters<typeof service.SaveReplies>) =>
      rejection(args[0]) ?? service.SaveReplies(...args),
    SaveRequest: (...args: Parameters<typeof service.SaveRequest>) =>
      rejection(args[0]) ?? service.SaveRequest(...args)
  }))
).pipe(Layer.provide(ClusterMachine.layerMemory))

const Library = Entity.make("Library", [
  Rpc.make("Read", { success: Schema.String }),
  Rpc.make("Pages", { success: Schema.String, stream: true })
]).annotateRpcs(ClusterSchema.Persisted, true)

/** Lets up to a minute pass until the effect ends, and then as much again until it is interrupted. */
const drive = Effect.fnUntraced(function* <A, E, R>(effect: Effect.Effect<A, E, R>) {
  const fiber = yield* Effect.forkChild(effect)
  const pass = Effect.gen(function* () {
    for (let i = 0; i < 600 && fiber.pollUnsafe() === undefined; i++) yield* TestClock.adjust("100 millis")
    return fiber.pollUnsafe() !== undefined
  })
  if (yield* pass) return yield* Fiber.join(fiber)
  yield* Effect.forkChild(Fiber.interrupt(fiber))
  yield* pass
  return assert.fail("it does not end")
})

it.effect("a caller gets a defect if the reply is too large for the log, and the handler runs once", () => {
  let runs = 0
  const library = Library.toLayer({
    Read: () =>
      Effect.sync(() => {
        runs += 1
        return "x".repeat(maxBytes)
      }),
    Pages: () => Stream.empty
  }).pipe(Layer.provideMerge(VirtualRunner.layer("one", machine)))
  return Effect.gen(function* () {
    const client = (yield* Library.client)("a")
    const fiber = yield* Effect.forkChild(client.Read())
    for (let i = 0; i < 600 && fiber.pollUnsafe() === undefined; i++) yield* TestClock.adjust("100 millis")
    const result = fiber.pollUnsafe()
    assert.isDefined(result)
    assert.match(Exit.isFailure(result) ? Cause.pretty(result.cause) : "", /The reply takes \d+ bytes/)
    assert.strictEqual(runs, 1)
    yield* Fiber.interrupt(fiber)
  }).pipe(Effect.provide(library))
})

it.effect("a caller in the same process gets the stored defect if a transaction's reply is too large", () => {
  let runs = 0
  const Transactional = Library.annotateRpcs(ClusterSchema.WithTransaction, true)
  const library = Transactional.toLayer({
    Read: () => Effect.sync(() => (++runs === 2 ? "x".repeat(maxBytes) : "text")),
    Pages: () => Stream.empty
  }).pipe(Layer.provideMerge(VirtualRunner.layer("one", machine)))
  return Effect.gen(function* () {
    const client = (yield* Transactional.client)("a")
    // After the first call the runner has the shard, and so it hands later replies directly to the caller.
    yield* client.Read()
    const result = yield* Effect.exit(client.Read())
    assert.match(Exit.isFailure(result) ? Cause.pretty(result.cause) : "", /The reply takes \d+ bytes/)
    assert.strictEqual(yield* client.Read(), "text")
    assert.strictEqual(runs, 3)
  }).pipe(Effect.provide(library), drive)
})

it.effect("a stream ends with a defect if a chunk is too large for the log, and its entity continues", () => {
  const library = Library.toLayer({
    Read: () => Effect.succeed("text"),
    Pages: () => Stream.make("first", "x".repeat(maxBytes), "last").pipe(Stream.rechunk(1))
  }).pipe(Layer.provideMerge(VirtualRunner.layer("one", machine)))
  return Effect.gen(function* () {
    const client = (yield* Library.client)("a")
    const pages: Array<string> = []
    const read = Stream.runForEach(client.Pages(), (page) => Effect.sync(() => pages.push(page)))
    const result = yield* Effect.exit(read)
    assert.match(Exit.isFailure(result) ? Cause.pretty(result.cause) : "", /The reply takes \d+ bytes/)
    assert.deepStrictEqual(pages, ["first"])
    assert.strictEqual(yield* client.Read(), "text")
  }).pipe(Effect.provide(library), drive)
})

it.effect.each([
  { late: "8 seconds", config: {} },
  { late: "40 seconds", config: { shardLockExpiration: "2 minutes" } }
] as const)(
  "a stream has each chunk once although the log answers $late late, or does not know the outcome",
  ({ config, late }) => {
    const problems = [Effect.sleep(late), Effect.fail(fromReason(new OutcomeUnknown({ detail: "test" })))]
    const unreliable = Layer.effect(
      ClusterMachine,
      Effect.map(ClusterMachine, (service) => ({
        ...service,
        SaveReplies: (...args: Parameters<typeof service.SaveReplies>) =>
          Effect.tap(service.SaveReplies(...args), () => problems.pop() ?? Effect.void)
      }))
    ).pipe(Layer.provide(ClusterMachine.layerMemory))
    const library = Library.toLayer({
      Read: () => Effect.succeed("text"),
      Pages: () => Stream.make("1", "2", "3").pipe(Stream.rechunk(1))
    }).pipe(Layer.provideMerge(VirtualRunner.layer("one", unreliable, config)))
    return Effect.gen(function* () {
      const client = (yield* Library.client)("a")
      assert.deepStrictEqual(yield* Stream.runCollect(client.Pages()), ["1", "2", "3"])
      assert.isEmpty(problems)
    }).pipe(Effect.provide(library), drive)
  }
)

it.effect("a runner stops within a minute although the log does not answer its last reply", () => {
  const silent = Layer.effect(
    ClusterMachine,
    Effect.map(ClusterMachine, (service) => ({ ...service, SaveReplies: () => Effect.never }))
  ).pipe(Layer.provide(ClusterMachine.layerMemory))
  const library = Library.toLayer({
    Read: () => Effect.succeed("text"),
    Pages: () => Stream.empty
  }).pipe(Layer.provideMerge(VirtualRunner.layer("one", silent)))
  return Effect.gen(function* () {
    const client = (yield* Library.client)("a")
    yield* Effect.timeoutOption(client.Read(), "5 seconds")
  }).pipe(Effect.provide(library), drive)
})

const definition = {
  payload: { text: Schema.String },
  success: Schema.String,
  idempotencyKey: ({ text }: { text: string }) => String(text.length)
}
const Child = Workflow.make("Child", definition)
const Parent = Workflow.make("Parent", definition)

it.effect("a workflow ends with a defect if it starts another one with a payload that is too large", () => {
  const workflows = Layer.merge(
    Child.toLayer(({ text }) => Effect.succeed(`${text.length}`)),
    Parent.toLayer(({ text }) => Child.execute({ text: text.repeat(100) }))
  ).pipe(
    Layer.provideMerge(ClusterWorkflowEngine.layer),
    Layer.provideMerge(VirtualRunner.layer("one", machine))
  )
  return Effect.gen(function* () {
    const ended = yield* Effect.forkChild(Effect.exit(Parent.execute({ text: "x".repeat(maxBytes / 50) })))
    for (let i = 0; i < 600 && ended.pollUnsafe() === undefined; i++) yield* TestClock.adjust("100 millis")
    assert.isDefined(ended.pollUnsafe())
    const exit = yield* Fiber.join(ended)
    assert.match(Exit.isFailure(exit) ? Cause.pretty(exit.cause) : "", /The request takes \d+ bytes/)
  }).pipe(Effect.provide(workflows))
})

const storage = (options: RaftMessageStorage.Options, on = machine) =>
  Effect.flatMap(Layer.build(Layer.merge(LocalRunner.layer, on)), (context) =>
    Effect.provide(RaftMessageStorage.makeEncoded(options), context)
  )

/** A state machine, and the queries that it gets. */
const observed = () => {
  const queries: Array<object> = []
  const layer = Layer.effect(
    ClusterMachine,
    Effect.map(ClusterMachine, (service) => {
      const observe = <Args extends ReadonlyArray<unknown>, A, Changes>(
        ask: ((...args: Args) => A) & Changes
      ) =>
        Object.assign((...args: Args) => {
          queries.push(args[0] as object)
          return ask(...args)
        }, ask)
      return { ...service, RepliesTo: observe(service.RepliesTo), Unprocessed: observe(service.Unprocessed) }
    })
  ).pipe(Layer.provide(ClusterMachine.layerMemory))
  return { queries, layer }
}

it.effect("a transaction whose replies are too large for the log answers with a defect", () =>
  Effect.gen(function* () {
    const messages = yield* storage({})
    const envelope = request()
    yield* messages.saveEnvelope({ envelope, primaryKey: null, deliverAt: null })
    const saving = messages.withTransaction(messages.saveReply(exit(envelope, "x".repeat(maxBytes))))
    assert.isTrue(Exit.hasDies(yield* Effect.exit(saving)))
    const [reply] = yield* messages.repliesFor([envelope.requestId])
    assert.match(JSON.stringify(reply), /"Die".*The reply takes \d+ bytes/)
  })
)

it.effect("a runner asks for many replies and entities in several queries", () => {
  const { layer, queries } = observed()
  return Effect.gen(function* () {
    const messages = yield* storage({}, layer)
    const envelope = request(address("entity 29999"))
    yield* messages.saveEnvelope({ envelope, primaryKey: null, deliverAt: null })
    const addresses = Array.from({ length: 30_000 }, (_, i) =>
      EntityAddress.make({
        shardId: ShardId.make("default", 1),
        entityType: EntityType.make("Counter"),
        entityId: EntityId.make(`entity ${i}`)
      })
    )
    const found = yield* messages.unprocessedMessages(["default:1"], 0, { addresses })
    assert.deepStrictEqual(
      found.map((message) => message.envelope),
      [envelope]
    )
    yield* messages.saveReply(exit(envelope))
    const others = Array.from({ length: 60_000 }, () => id())
    assert.lengthOf(yield* messages.repliesFor([id(), ...others, envelope.requestId]), 1)
    for (const query of queries) assert.isBelow(JSON.stringify(query).length, 1024 * 1024)
  })
})

it.effect("a runner gets all of the requests that it asks for by their ids, although they are large", () =>
  Effect.gen(function* () {
    const messages = yield* storage({}, ClusterMachine.layerMemory)
    const ids: Array<Snowflake.Snowflake> = []
    for (let i = 0; i < 12; i++) {
      const envelope = request(address(), "Add", "x".repeat(900 * 1024))
      yield* messages.saveEnvelope({ envelope, primaryKey: null, deliverAt: null })
      ids.push(Snowflake.Snowflake(envelope.requestId))
    }
    const [first, ...rest] = [...ids, Snowflake.Snowflake(id())]
    const found = yield* messages.unprocessedMessagesById([first, ...rest], 0)
    assert.deepStrictEqual(
      found.map(({ envelope }) => (envelope._tag === "Request" ? envelope.requestId : "")),
      ids.map(String)
    )
  })
)

it.effect("a runner names only the last acknowledgement of a stream when it reads", () => {
  const { layer, queries } = observed()
  return Effect.gen(function* () {
    const messages = yield* storage({}, layer)
    const envelope = request()
    yield* messages.saveEnvelope({ envelope, primaryKey: null, deliverAt: null })
    const read = Effect.map(messages.unprocessedMessages(["default:1"], 0), (found) => found.length)
    assert.strictEqual(yield* read, 1)
    for (let i = 0; i < 10; i++) {
      const part = chunk(envelope, i)
      yield* messages.saveReply(part)
      const received = acknowledge(envelope, part.id)
      yield* messages.saveEnvelope({ envelope: received, primaryKey: null, deliverAt: null })
      assert.strictEqual(yield* read, 1)
    }
    assert.strictEqual(yield* read, 0)
    assert.lengthOf((queries.at(-1) as { readonly known: ReadonlyArray<number> }).known, 2)
  })
})

it("a runner can name 300,000 messages that it has read and not answered in one query", () => {
  const { query } = ClusterMachine.internals.machine
  const read = {
    _tag: "Unprocessed",
    runner: "one",
    shards: ["default:1"],
    entities: null,
    nowMillis: 0,
    known: Array.from({ length: 300_000 }, (_, i) => 1e7 + 5 * i),
    limit: 1
  }
  const bytes = query.encode(read)
  assert.isBelow(bytes.byteLength, 1024 * 1024)
  assert.deepStrictEqual(query.decode(bytes), read)
})

it.effect("finished workflows can be kept for ever", () =>
  Effect.gen(function* () {
    const messages = yield* storage({ keepFinished: Duration.infinity })
    const saved = yield* messages.saveEnvelope({ envelope: request(), primaryKey: null, deliverAt: null })
    assert.strictEqual(saved._tag, "Success")
  })
)
