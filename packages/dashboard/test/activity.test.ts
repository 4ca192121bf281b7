/**
 * Tests the _activity_ that a node reports to the dashboard (`Activity.ts`): the counts of its state
 * machines' commands, the last few commands, and the sizes of states and tables. The nodes are real and run
 * in memory, and the activity is read without HTTP.
 *
 * An operator gets the full activity. Other clients get a _redacted_ one, without the application's data.
 */
import * as Caller from "@effect-raft/core/Caller"
import { RaftNode } from "@effect-raft/core/RaftNode"
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Redacted from "effect/Redacted"
import * as Schema from "effect/Schema"
import * as Activity from "../src/internal/Activity.ts"
import * as LastCommands from "../src/internal/LastCommands.ts"

class Taken extends Schema.TaggedError<Taken>()("Taken", { by: Schema.String }) {}

/**
 * An in-memory state machine. The payload of `Add` has a secret, and values that JSON cannot represent. The
 * command fails with `Taken` for a name that exists, and throws for an empty one.
 */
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

/**
 * The dashboard counts the rows of a table in slices of this many (see `Structure.ts` in the sqlite package).
 */
const sliceRows = 2_000
/** How many rows `Fill` inserts into a table. */
const filledRows = 2 * sliceRows

/**
 * A SQL machine. `Fill` leaves `empty` alone, and inserts the same ids into `sparse` and `keyed`. The ids
 * begin below zero and have gaps, so the highest id does not tell the number of rows. A second `Fill`
 * violates the primary key.
 */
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
        for (let id = -10; id < filledRows - 10; id++) sql.run`INSERT INTO sparse VALUES (${id * 1_000})`
        sql.run`INSERT INTO keyed SELECT id FROM sparse`
      }
    }
  }
}) {}

/**
 * Starts to record the commands of the node's only state machine. Returns two effects that read its current
 * activity.
 */
const watchActivity = Effect.gen(function* () {
  const service = (yield* RaftNode)["~machines"][0]!
  const read = yield* Activity.make("n1", [{ service, lastCommands: yield* LastCommands.make(service) }])
  const readMachine = (isRedacted: boolean) => Effect.map(read(isRedacted), ({ machines }) => machines[0]!)
  return { full: readMachine(false), redacted: readMachine(true) }
})

describe("the activity of an in-memory state machine", () => {
  /** Logging is off, because the node would log the command that throws. */
  const layer = Layer.merge(Users.layerMemory, Logger.layer([]))

  /** Sends 21 commands: the first throws, the second adds "ann", and the other 19 fail with `Taken`. */
  const activityAfterCommands = Effect.gen(function* () {
    const activity = yield* watchActivity
    const users = yield* Users
    const add = (name: string) =>
      Effect.exit(users.Add({ name, password: Redacted.make("secret"), key: Uint8Array.of(1, 2), id: 7n }))
    yield* Effect.forEach(["", ...Array.from({ length: 20 }, () => "ann")], add)
    return activity
  })

  it.effect("has the counts of commands by their result, their latency, and the size of the state", () =>
    Effect.gen(function* () {
      const activity = yield* activityAfterCommands
      const { commands, size } = yield* activity.full
      assert.deepInclude(commands[0], { name: "Add", count: 21, errors: 19, defects: 1 })
      assert.isNumber(commands[0]!.p99Millis)
      assert.isAbove(size!.bytes, "ann".length)
    }).pipe(Effect.provide(layer))
  )

  it.effect("lists the last eight commands, whose payloads show no secrets, and nothing when redacted", () =>
    Effect.gen(function* () {
      const activity = yield* activityAfterCommands
      const { last } = yield* activity.full
      assert.lengthOf(last, 8)
      const payload = 'id: "7", key: "<2 bytes>", name: "ann", password: "<redacted>"'
      assert.deepInclude(last[0], { name: "Add", error: "Taken", payload })
      assert.notInclude(JSON.stringify(yield* activity.redacted), "ann")
    }).pipe(Effect.provide(layer))
  )
})

describe("the activity of a SQL machine", () => {
  it.effect("counts all rows of a table, but only the first slice of a table without rowids", () =>
    Effect.gen(function* () {
      const activity = yield* watchActivity
      const rows = yield* Rows
      yield* rows.Fill()
      assert.deepStrictEqual((yield* activity.redacted).tables, [
        { name: "empty", rows: 0, isPartial: false },
        { name: "keyed", rows: sliceRows, isPartial: true },
        { name: "sparse", rows: filledRows, isPartial: false }
      ])
    }).pipe(Effect.provide(Rows.layerMemory))
  )

  it.effect("shows a failed command with its name, its caller and the tag of its error", () =>
    Effect.gen(function* () {
      const activity = yield* watchActivity
      const rows = yield* Rows
      const fillAsAnn = Effect.provideService(rows.Fill(), Caller.Current, { kind: "client", id: "ann" })
      yield* fillAsAnn
      yield* Effect.flip(fillAsAnn)
      const [newest] = (yield* activity.full).last
      assert.deepInclude(newest, { name: "Fill", error: "ConstraintViolated", payload: 'caller: "ann"' })
    }).pipe(Effect.provide(Rows.layerMemory))
  )

  it.effect("lists the SQL statements and their numbers of calls, unless it is redacted", () =>
    Effect.gen(function* () {
      const rows = yield* Rows
      yield* rows.Fill()
      const activity = yield* watchActivity
      // `Fill` runs one statement for each row of `sparse`, and a single one for `keyed`.
      assert.sameMembers(
        (yield* activity.full).statements.map(({ calls }) => calls),
        [filledRows, 1]
      )
      assert.isEmpty((yield* activity.redacted).statements)
    }).pipe(Effect.provide(Rows.layerMemory))
  )
})

it.effect("a follower lists the last commands, but only the leader counts them", () =>
  Effect.gen(function* () {
    // `cluster.app` returns the services of a node, which `watchActivity` needs.
    const cluster = yield* RaftTest.make(Users, { size: 2, app: Layer.empty })
    const leader = yield* cluster.awaitLeader()
    const follower = leader === "n1" ? "n2" : "n1"
    const atLeader = yield* Effect.provideContext(watchActivity, cluster.app(leader))
    const atFollower = yield* Effect.provideContext(watchActivity, cluster.app(follower))

    yield* cluster
      .at(Users, leader)
      .Add({ name: "ann", password: Redacted.make(""), key: Uint8Array.of(), id: 7n })
    yield* cluster.advance("1 second")

    assert.deepInclude((yield* atLeader.redacted).commands[0], { name: "Add", count: 1 })
    const { commands, last } = yield* atFollower.redacted
    assert.deepStrictEqual(commands, [])
    assert.deepStrictEqual(
      last.map(({ name }) => name),
      ["Add"]
    )
  })
)
