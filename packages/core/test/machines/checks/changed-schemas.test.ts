/**
 * Tests that a node notices when a Schema of its state machine was changed without a new version, which would
 * make it misread its log and its snapshots.
 *
 * Nodes store and exchange the _signature_ of their Schemas: a map from the path of each part of a Schema to
 * a few words that describe the part. The first tests run test clusters, in which `cluster.deploy` restarts a
 * node with another definition. The last group tests the signatures themselves.
 */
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

const seatFields = { user: Schema.String, sold: Schema.Boolean }

/**
 * Defines version 0 of a state machine, with the given `fields` of a seat and `payload` of `Hold`. Each
 * `Hold` adds one seat, whatever its payload.
 */
const defineSeats = ({
  fields = seatFields,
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

const Seats = defineSeats()
const WithPrice = defineSeats({ fields: { ...seatFields, price: Schema.optionalKey(Schema.Int) } })

describe("a node that has a log but no snapshot yet", () => {
  const changes = [
    { changed: WithPrice, detail: "state.seats[value].price was added" },
    {
      changed: defineSeats({ fields: { user: Schema.String } }),
      detail: "state.seats[value].sold was removed"
    },
    {
      changed: defineSeats({ payload: { id: Schema.Int } }),
      detail: "commands.Hold.payload.id was String, and is now Number isInt"
    }
  ]
  for (const { changed, detail } of changes)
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

describe("in a cluster of three nodes", () => {
  it.effect(
    "a node whose Schema differs only in annotations and field order keeps running with its peers",
    () =>
      Effect.gen(function* () {
        const cluster = yield* RaftTest.make(Seats, { config: { consistencyCheckInterval: "100 millis" } })
        yield* cluster.client(Seats).Hold({ id: "1" })
        yield* cluster.deploy(
          "n1",
          defineSeats({
            fields: { sold: seatFields.sold, user: seatFields.user.annotate({ title: "User" }) }
          })
        )
        // Meanwhile the nodes compare the digests (hashes) of their states. If those of n1 differed, it would
        // stop.
        const laterHolds = 5
        for (let i = 0; i < laterHolds; i++) {
          yield* cluster.client(Seats).Hold({ id: "1" })
          yield* cluster.advance("200 millis")
        }
        assert.strictEqual(HashMap.size((yield* cluster.at(Seats, "n1").state()).seats), 1 + laterHolds)
      })
  )

  it.effect("the Schema of a new version may change until the group has switched to that version", () =>
    Effect.gen(function* () {
      const version1With = (state: Schema.Codec<unknown, unknown>) =>
        StateMachine.Service<never>()("test/Seats", {
          previous: Seats,
          without: ["Hold"],
          state,
          migrate: () => 0,
          commands: { Nothing: { apply: (same) => ({ state: same }) } }
        })
      const cluster = yield* RaftTest.make(version1With(Schema.Int), { startWith: Seats })
      yield* cluster.awaitLeader()

      // While the other nodes have only version 0, n1 may try one Schema for version 1, and then another.
      yield* cluster.deploy("n1", version1With(Schema.Finite))
      // Once all nodes have version 1, the group switches to it, and its command can run.
      for (const nodeId of cluster.nodeIds) yield* cluster.deploy(nodeId, version1With(Schema.Int))
      yield* cluster.at(version1With(Schema.Int), "n1").Nothing()

      // From now on, its Schema is fixed.
      assert.deepInclude(yield* Effect.flip(cluster.deploy("n1", version1With(Schema.Finite))), {
        _tag: "IncompatibleSchema",
        version: 1
      })
    })
  )

  it.effect("a new node with different Schemas is refused by the leader", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Seats, { spares: 1 })
      const leader = cluster.node(yield* cluster.awaitLeader())
      // The spare n4 is not a member yet, so it has no data that could keep it from starting.
      yield* cluster.deploy("n4", WithPrice)
      yield* cluster.drive(
        leader.changeMembership({ _tag: "AddLearner", nodeId: "n4", address: "memory:n4" })
      )
      yield* cluster.advance("1 second")
      const [refusal] = (yield* leader.status).refusals
      assert.match(refusal!.reason, /different Schemas for version 0 of \S+\. Start/)
    })
  )
})

describe("the signatures in a node's store", () => {
  it.effect("if a store has no signatures, as after a restore, its snapshot reveals a changed Schema", () =>
    Effect.gen(function* () {
      const disk = Faults.makeMemoryDisk()
      const cluster = yield* RaftTest.make(Seats, { size: 1, disk, config: { snapshotEveryEntries: 1 } })
      yield* cluster.client(Seats).Hold({ id: "1" })
      yield* cluster.advance("1 second")
      const { clusterName, groupId, nodeId } = yield* cluster.node("n1").status
      yield* cluster.stop("n1")

      // The signatures are in the field `machines` of the store's identity record. Remove that field.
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

      // Replace the signatures in the store's identity record with a value of the wrong type.
      yield* Effect.scoped(
        Effect.flatMap(disk.storage.open({ clusterName, groupId, nodeId }), ({ recovered, saveIdentity }) =>
          saveIdentity({ ...recovered.identity!, machines: [{ name: "test/Seats", signatures: 7 }] })
        )
      )
      const { message } = yield* Effect.flip(cluster.deploy("n1", Seats))
      assert.match(message, /damaged[^]*signatures/i)
    })
  )
})

describe("the signature of a Schema", () => {
  /**
   * The path at which two Schemas differ, or `undefined` if their signatures are equal. Its root is `value`.
   */
  const differenceOf = (a: Schema.Top, b: Schema.Top) =>
    Signature.difference(SchemaSignature.of({ value: a }), SchemaSignature.of({ value: b }))?.path
  const A = Schema.TaggedStruct("A", { a: Schema.Int })
  const B = Schema.TaggedStruct("B", {})
  /** A recursive Schema. Each call creates a new object. */
  const tree = (leaf: Schema.Top) => {
    const Tree: Schema.Top = Schema.Struct({ leaf, children: Schema.Array(Schema.suspend(() => Tree)) })
    return Tree
  }
  /** A class with one field. Each call creates a new class. */
  const classOf = (id: Schema.Top) => Schema.Class<object>("Item")({ id }) as Schema.Top

  it("ignores brands, the order of a union's members, and whether two Schemas are the same object", () => {
    assert.isUndefined(differenceOf(Schema.Union([A, B]), Schema.Union([B, A])))
    assert.isUndefined(differenceOf(Schema.Literals(["a", "b"]), Schema.Literals(["b", "a"])))
    assert.isUndefined(differenceOf(Schema.String, Schema.String.pipe(Schema.brand("Id"))))
    assert.isUndefined(differenceOf(tree(Schema.Int), tree(Schema.Int)))
    assert.isUndefined(differenceOf(classOf(Schema.Int), classOf(Schema.Int)))
  })

  it("changes with union members, checks, optionality, encodings, and fields of recursive Schemas and classes", () => {
    const atMost = (length: number) => Schema.String.check(Schema.isMaxLength(length))
    assert.strictEqual(
      differenceOf(Schema.Literals(["a", "b"]), Schema.Literals(["a", "b", "c"])),
      'value("c")'
    )
    assert.strictEqual(differenceOf(atMost(3), atMost(4)), "value")
    assert.strictEqual(
      differenceOf(Schema.Struct({ a: Schema.Int }), Schema.Struct({ a: Schema.optionalKey(Schema.Int) })),
      "value.a"
    )
    assert.strictEqual(differenceOf(Schema.Finite, Schema.FiniteFromString), "value")
    assert.strictEqual(differenceOf(tree(Schema.Int), tree(Schema.String)), "value.leaf")
    assert.strictEqual(differenceOf(classOf(Schema.Int), classOf(Schema.String)), "value.id")
  })

  it("ignores the order of union members whose discriminant is not named _tag", () => {
    const C = Schema.Struct({ kind: Schema.Literal("c") })
    const D = Schema.Struct({ kind: Schema.Literal("d") })
    assert.isUndefined(differenceOf(Schema.Union([C, D]), Schema.Union([D, C])))
  })

  it("ignores an annotation of a recursive Schema", () => {
    assert.isUndefined(differenceOf(tree(Schema.Int), tree(Schema.Int).annotate({ title: "Tree" })))
  })

  it("changes with field ids, the types of literals, oneOf and the content of a JSON string", () => {
    const withId = (id: number) => Schema.Struct({ a: Schema.Int.pipe(SchemaBinary.fieldId(id)) })
    assert.strictEqual(differenceOf(withId(1), withId(2)), "value.a")
    assert.strictEqual(differenceOf(Schema.Literal(1), Schema.Literal(1n)), "value")
    assert.strictEqual(differenceOf(Schema.Union([A, B]), Schema.Union([A, B], { mode: "oneOf" })), "value")
    assert.isDefined(differenceOf(Schema.fromJsonString(A), Schema.fromJsonString(B)))
  })

  it("stays small for mutually recursive Schemas, whatever the order of their fields", () => {
    /**
     * Structs that each have a field for every Struct, itself included. The fields come in the given order.
     */
    const graph = (order: ReadonlyArray<number>) => {
      const nodes: ReadonlyArray<Schema.Top> = order.map(() =>
        Schema.Struct(Object.fromEntries(order.map((n) => [`to${n}`, Schema.suspend(() => nodes[n]!)])))
      )
      return nodes[0]!
    }
    const order = [0, 1, 2, 3, 4, 5, 6]
    // The 7 Structs have 49 fields. A signature that followed every path through them would have thousands.
    assert.isBelow(Object.keys(SchemaSignature.of({ value: graph(order) })).length, 100)
    assert.isUndefined(differenceOf(graph(order), graph(order.toReversed())))
  })

  // Nodes have these words on their disks. If an update of Effect changed them, nodes would refuse their
  // data.
  it("keeps the exact paths and words that nodes have stored", () => {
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
