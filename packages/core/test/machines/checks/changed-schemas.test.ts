/** A Schema that is changed without a new version. */
import * as Faults from "@effect-raft/testing/Faults"
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as HashMap from "effect/HashMap"
import * as Schema from "effect/Schema"
import * as Struct from "effect/Struct"
import * as SchemaBinary from "effect/encoding/SchemaBinary"
import * as StateMachine from "../../../src/StateMachine.ts"
import * as SchemaSignature from "../../../src/internal/machines/state/SchemaSignature.ts"
import * as Signature from "../../../src/internal/machines/model/Signature.ts"

type Fields = Record<string, Schema.Codec<unknown, unknown>>

const seat = { user: Schema.String, sold: Schema.Boolean }

const define = ({
  fields = seat,
  payload = { id: Schema.String }
}: { fields?: Fields; payload?: Fields } = {}) =>
  StateMachine.Service<never>()("test/Seats", {
    state: Schema.Struct({ seats: Schema.HashMap(Schema.String, Schema.Struct(fields)) }),
    initial: { seats: HashMap.empty() },
    commands: {
      Hold: {
        payload,
        apply: ({ seats }) => ({
          state: { seats: HashMap.set(seats, `${HashMap.size(seats)}`, { user: "a", sold: false }) }
        })
      }
    }
  })

const Seats = define()
const WithPrice = define({ fields: { ...seat, price: Schema.optionalKey(Schema.Int) } })

describe("a node with only a log", () => {
  for (const [detail, changed] of [
    ["state.seats[value].price was added", WithPrice],
    ["state.seats[value].sold was removed", define({ fields: { user: Schema.String } })],
    ["commands.Hold.payload.id was String, and is now Number isInt", define({ payload: { id: Schema.Int } })]
  ] as const)
    it.effect(`does not start if ${detail}, and starts again with the previous binary`, () =>
      Effect.gen(function* () {
        const cluster = yield* RaftTest.make(Seats, { size: 1 })
        yield* cluster.client(Seats).Hold({ id: "1" })
        assert.deepInclude(yield* Effect.flip(cluster.deploy("n1", changed)), {
          _tag: "IncompatibleSchema",
          version: 0,
          detail
        })
        yield* cluster.deploy("n1", Seats)
        assert.strictEqual(HashMap.size((yield* cluster.client(Seats).state()).seats), 1)
      })
    )
})

it.effect("a node with other annotations and another order of fields has the same digests as its peers", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Seats, { config: { consistencyCheckInterval: "100 millis" } })
    yield* cluster.client(Seats).Hold({ id: "1" })
    yield* cluster.deploy(
      "n1",
      define({ fields: { sold: seat.sold, user: seat.user.annotate({ title: "User" }) } })
    )
    yield* Effect.replicateEffect(
      Effect.andThen(cluster.client(Seats).Hold({ id: "1" }), cluster.advance("200 millis")),
      5
    )
    assert.strictEqual(HashMap.size((yield* cluster.at(Seats, "n1").state()).seats), 6)
  })
)

it.effect("a version may change until the group has switched to it", () =>
  Effect.gen(function* () {
    const next = (state: Schema.Codec<unknown, unknown>) =>
      StateMachine.Service<never>()("test/Seats", {
        previous: Seats,
        without: ["Hold"],
        state,
        migrate: () => 0,
        commands: { Nothing: { apply: (same) => ({ state: same }) } }
      })
    const cluster = yield* RaftTest.make(next(Schema.Int), { startWith: Seats })
    yield* cluster.awaitLeader()
    yield* cluster.deploy("n1", next(Schema.Finite))
    for (const nodeId of cluster.nodeIds) yield* cluster.deploy(nodeId, next(Schema.Int))
    yield* cluster.at(next(Schema.Int), "n1").Nothing()
    assert.deepInclude(yield* Effect.flip(cluster.deploy("n1", next(Schema.Finite))), {
      _tag: "IncompatibleSchema",
      version: 1
    })
  })
)

it.effect("a store without signatures, as after the restore of a backup, is checked by its snapshot", () =>
  Effect.gen(function* () {
    const disk = Faults.makeMemoryDisk()
    const cluster = yield* RaftTest.make(Seats, { size: 1, disk, config: { snapshotEveryEntries: 1 } })
    yield* cluster.client(Seats).Hold({ id: "1" })
    yield* cluster.advance("1 second")
    const { clusterName, groupId, nodeId } = yield* cluster.node("n1").status
    yield* cluster.stop("n1")
    yield* Effect.scoped(
      Effect.flatMap(disk.storage.open({ clusterName, groupId, nodeId }), ({ recovered, saveIdentity }) =>
        saveIdentity({
          storeId: recovered.identity!.storeId,
          cluster: recovered.identity!.cluster,
          ...Struct.omit(recovered.identity!, ["machines"])
        })
      )
    )
    const { message } = yield* Effect.flip(cluster.deploy("n1", WithPrice))
    assert.include(message, "the snapshot or backup was written with different Schemas")
  })
)

it.effect("a store whose identity has invalid signatures is reported as damaged", () =>
  Effect.gen(function* () {
    const disk = Faults.makeMemoryDisk()
    const cluster = yield* RaftTest.make(Seats, { size: 1, disk })
    yield* cluster.client(Seats).Hold({ id: "1" })
    const { clusterName, groupId, nodeId } = yield* cluster.node("n1").status
    yield* cluster.stop("n1")
    yield* Effect.scoped(
      Effect.flatMap(disk.storage.open({ clusterName, groupId, nodeId }), ({ recovered, saveIdentity }) =>
        saveIdentity({ ...recovered.identity!, machines: [{ name: "test/Seats", signatures: 7 }] })
      )
    )
    const { message } = yield* Effect.flip(cluster.deploy("n1", Seats))
    assert.match(message, /damaged[^]*signatures/i)
  })
)

it.effect("an empty node with other Schemas is refused by its peers", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Seats, { spares: 1 })
    const leader = cluster.node(yield* cluster.awaitLeader())
    yield* cluster.deploy("n4", WithPrice)
    yield* cluster.drive(leader.changeMembership({ _tag: "AddLearner", nodeId: "n4", address: "memory:n4" }))
    yield* cluster.advance("1 second")
    const [refusal] = (yield* leader.status).refusals
    assert.match(refusal!.reason, /different Schemas for version 0 of \S+\. Start/)
  })
)

describe("the signature of a Schema", () => {
  const differs = (a: Schema.Top, b: Schema.Top) =>
    Signature.difference(SchemaSignature.of({ value: a }), SchemaSignature.of({ value: b }))?.path
  const [A, B] = [Schema.TaggedStruct("A", { a: Schema.Int }), Schema.TaggedStruct("B", {})]
  const tree = (leaf: Schema.Top) => {
    const Tree: Schema.Top = Schema.Struct({ leaf, children: Schema.Array(Schema.suspend(() => Tree)) })
    return Tree
  }
  const classOf = (id: Schema.Top) => Schema.Class<object>("Item")({ id }) as Schema.Top

  it("ignores the order of a union's members, brands and the identity of Schemas", () => {
    assert.isUndefined(differs(Schema.Union([A, B]), Schema.Union([B, A])))
    assert.isUndefined(differs(Schema.Literals(["a", "b"]), Schema.Literals(["b", "a"])))
    assert.isUndefined(differs(Schema.String, Schema.String.pipe(Schema.brand("Id"))))
    assert.isUndefined(differs(tree(Schema.Int), tree(Schema.Int)))
    assert.isUndefined(differs(classOf(Schema.Int), classOf(Schema.Int)))
  })

  it("has members, checks, optionality, encodings and the fields of classes", () => {
    const atMost = (length: number) => Schema.String.check(Schema.isMaxLength(length))
    assert.strictEqual(differs(Schema.Literals(["a", "b"]), Schema.Literals(["a", "b", "c"])), 'value("c")')
    assert.strictEqual(differs(atMost(3), atMost(4)), "value")
    assert.strictEqual(
      differs(Schema.Struct({ a: Schema.Int }), Schema.Struct({ a: Schema.optionalKey(Schema.Int) })),
      "value.a"
    )
    assert.strictEqual(differs(Schema.Finite, Schema.FiniteFromString), "value")
    assert.strictEqual(differs(tree(Schema.Int), tree(Schema.String)), "value.leaf")
    assert.strictEqual(differs(classOf(Schema.Int), classOf(Schema.String)), "value.id")
  })

  it("ignores the order of members with any tag, and an annotation of a recursive Schema", () => {
    const [C, D] = [
      Schema.Struct({ kind: Schema.Literal("c") }),
      Schema.Struct({ kind: Schema.Literal("d") })
    ]
    assert.isUndefined(differs(Schema.Union([C, D]), Schema.Union([D, C])))
    assert.isUndefined(differs(tree(Schema.Int), tree(Schema.Int).annotate({ title: "Tree" })))
  })

  it("has field ids, the types of literals, oneOf and the content of a JSON string", () => {
    const withId = (id: number) => Schema.Struct({ a: Schema.Int.pipe(SchemaBinary.fieldId(id)) })
    assert.strictEqual(differs(withId(1), withId(2)), "value.a")
    assert.strictEqual(differs(Schema.Literal(1), Schema.Literal(1n)), "value")
    assert.strictEqual(differs(Schema.Union([A, B]), Schema.Union([A, B], { mode: "oneOf" })), "value")
    assert.isDefined(differs(Schema.fromJsonString(A), Schema.fromJsonString(B)))
  })

  it("stays small for mutually recursive Schemas, whatever the order of their fields", () => {
    const graph = (order: ReadonlyArray<number>) => {
      const nodes: ReadonlyArray<Schema.Top> = order.map(() =>
        Schema.Struct(Object.fromEntries(order.map((n) => [`to${n}`, Schema.suspend(() => nodes[n]!)])))
      )
      return nodes[0]!
    }
    const order = [0, 1, 2, 3, 4, 5, 6]
    assert.isBelow(Object.keys(SchemaSignature.of({ value: graph(order) })).length, 100)
    assert.isUndefined(differs(graph(order), graph(order.toReversed())))
  })

  // Stores contain these words. If an update of Effect changes them, nodes refuse their data.
  it("is stable", () => {
    const state = Schema.Struct({
      at: Schema.Date,
      ids: Schema.HashSet(Schema.Natural),
      name: Schema.Option(Schema.NonEmptyString)
    })
    assert.deepStrictEqual(SchemaSignature.of({ state }), {
      state: "Struct",
      "state.at": "Date",
      "state.ids": "HashSet",
      "state.ids[value]": 'Number isGreaterThanOrEqualTo{"minimum":0} isInt',
      "state.name": "Option",
      "state.name[value]": 'String isMinLength{"minLength":1}'
    })
  })
})
