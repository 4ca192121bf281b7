/** What a node records and measures of its state machines. */
import * as Caller from "@effect-raft/core/Caller"
import { RaftNode } from "@effect-raft/core/RaftNode"
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Redacted from "effect/Redacted"
import * as Schema from "effect/Schema"
import * as Activity from "../src/internal/Activity.ts"
import * as LastCommands from "../src/internal/LastCommands.ts"

class Taken extends Schema.TaggedError<Taken>()("Taken", { by: Schema.String }) {}

class Users extends StateMachine.Service<Users>()("test/Users", {
  state: Schema.Array(Schema.String),
  initial: [],
  commands: {
    Add: {
      payload: {
        name: Schema.String,
        password: Schema.Redacted(Schema.String),
        key: Schema.Uint8Array,
        id: Schema.BigInt
      },
      error: Taken,
      apply: (names, { name }) => {
        if (name === "") throw new Error("a bug")
        return names.includes(name) ? { error: new Taken({ by: name }) } : { state: [...names, name] }
      }
    }
  }
}) {}

class Rows extends SqlMachine.Service<Rows>()("test/Rows", {
  migrations: [
    `
    CREATE TABLE empty (id INTEGER PRIMARY KEY AUTOINCREMENT);
    CREATE TABLE keyed (id INTEGER PRIMARY KEY) WITHOUT ROWID;
    CREATE TABLE sparse (id INTEGER PRIMARY KEY)`
  ],
  commands: {
    Fill: {
      apply: (sql) => {
        for (let id = -10; id < 3_990; id++) sql.run`INSERT INTO sparse VALUES (${id * 1_000})`
        sql.run`INSERT INTO keyed SELECT id FROM sparse`
      }
    }
  }
}) {}

const start = Effect.gen(function* () {
  const service = (yield* RaftNode)["~machines"][0]!
  const read = yield* Activity.make("n1", [{ service, lastCommands: yield* LastCommands.make(service) }])
  return (isRedacted: boolean) => Effect.map(read(isRedacted), ({ machines }) => machines[0]!)
})

it.effect(
  "commands are counted by their result, and payloads show no secrets, or nothing when redacted",
  () =>
    Effect.gen(function* () {
      const [read, users] = [yield* start, yield* Users]
      const add = (name: string) =>
        Effect.exit(users.Add({ name, password: Redacted.make("secret"), key: Uint8Array.of(1, 2), id: 7n }))
      yield* Effect.forEach(["", ...Array.from({ length: 20 }, () => "ann")], add)

      const { commands, last, size } = yield* read(false)
      assert.deepInclude(commands[0], { name: "Add", count: 21, errors: 19, defects: 1 })
      assert.isNumber(commands[0]!.p99Millis)
      assert.isAbove(size!.bytes, "ann".length)
      assert.lengthOf(last, 8)
      const payload = 'id: "7", key: "<2 bytes>", name: "ann", password: "<redacted>"'
      assert.deepInclude(last[0], { name: "Add", error: "Taken", payload })
      assert.notInclude(JSON.stringify(yield* read(true)), "ann")
    }).pipe(Effect.provide([Users.layerMemory, Logger.layer([])]))
)

it.effect("the rows of a table are counted across slices, and without a rowid only in the first", () =>
  Effect.gen(function* () {
    const read = yield* start
    yield* (yield* Rows).Fill()
    assert.deepStrictEqual((yield* read(true)).tables, [
      { name: "empty", rows: 0, isPartial: false },
      { name: "keyed", rows: 2_000, isPartial: true },
      { name: "sparse", rows: 4_000, isPartial: false }
    ])
  }).pipe(Effect.provide(Rows.layerMemory))
)

it.effect("a SQL machine's command is shown with its name, its caller and the tag of its error", () =>
  Effect.gen(function* () {
    const read = yield* start
    const fill = Effect.provideService((yield* Rows).Fill(), Caller.Current, { kind: "client", id: "ann" })
    yield* Effect.andThen(fill, Effect.flip(fill))
    const { last } = yield* read(false)
    assert.deepInclude(last[0], { name: "Fill", error: "ConstraintViolated", payload: 'caller: "ann"' })
  }).pipe(Effect.provide(Rows.layerMemory))
)

it.effect("only an operator sees the statements", () =>
  Effect.gen(function* () {
    yield* (yield* Rows).Fill()
    const read = yield* start
    assert.sameMembers(
      (yield* read(false)).statements.map(({ calls }) => calls),
      [4_000, 1]
    )
    assert.isEmpty((yield* read(true)).statements)
  }).pipe(Effect.provide(Rows.layerMemory))
)

it.effect("a follower lists the last commands, but only the leader counts them", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Users, { size: 2, app: Layer.empty })
    const leader = yield* cluster.awaitLeader()
    const atLeader = yield* Effect.provideContext(start, cluster.app(leader))
    const atFollower = yield* Effect.provideContext(start, cluster.app(leader === "n1" ? "n2" : "n1"))
    yield* cluster
      .at(Users, leader)
      .Add({ name: "ann", password: Redacted.make(""), key: Uint8Array.of(), id: 7n })
    yield* cluster.advance("1 second")
    assert.deepInclude((yield* atLeader(true)).commands[0], { name: "Add", count: 1 })
    const { commands, last } = yield* atFollower(true)
    assert.deepStrictEqual([commands, last.map(({ name }) => name)], [[], ["Add"]])
  })
)
