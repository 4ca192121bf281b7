/**
 * The basics of a `SqlMachine`, through its public API: how commands fail, live queries, `allow` rules, and
 * what helps a developer to find slow statements. SQLite is real, and keeps its databases in memory. The
 * nodes use an in-memory network and storage.
 */
import { AccessDenied } from "@effect-raft/core/RaftError"
import * as Caller from "@effect-raft/core/Caller"
import * as RaftStorage from "@effect-raft/core/RaftStorage"
import * as RaftTransport from "@effect-raft/core/RaftTransport"
import { RaftTest } from "@effect-raft/testing"
import { describe, expect, expectTypeOf, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Queue from "effect/Queue"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { scaled } from "../../../../tools/vitest/Scale.ts"
import * as SqlMachine from "../../src/SqlMachine.ts"
import * as LogCapture from "../../../../tests/support/LogCapture.ts"
import * as TestStopwatch from "../../../../tests/support/TestStopwatch.ts"

class Banned extends Schema.TaggedError<Banned>()("Banned", {}) {}
const User = Schema.Struct({ id: Schema.Int, name: Schema.String })

const createUsers = "CREATE TABLE users (id INTEGER PRIMARY KEY, name TEXT UNIQUE, city TEXT) STRICT"
/** A query that lists the users. Several state machines in this file share it. */
const All = {
  success: Schema.Array(User),
  read: (sql: SqlMachine.ReadSql) => sql.all<typeof User.Type>`SELECT id, name FROM users ORDER BY id`
}

/**
 * Defines a state machine of users, with `laterMigrations` after the one that creates the table. `Add` has
 * two special names: for "mallory" it returns an error, and for "crash" it throws. Both happen after its
 * INSERT.
 */
const define = (...laterMigrations: ReadonlyArray<string>) =>
  SqlMachine.Service<"Users">()("Users", {
    migrations: [createUsers, ...laterMigrations],
    commands: {
      Add: {
        payload: { name: Schema.String },
        success: Schema.Int,
        error: Banned,
        apply: (sql, { name }) => {
          const { id } = sql.get<{ id: number }>`INSERT INTO users (name) VALUES (${name}) RETURNING id`!
          if (name === "crash") throw new Error("a bug")
          return name === "mallory" ? { error: new Banned() } : { success: id }
        }
      },
      Remove: {
        payload: { name: Schema.String },
        apply: (sql, { name }) => {
          sql.run`DELETE FROM users WHERE name = ${name}`
        }
      }
    },
    queries: {
      All,
      CountInCity: {
        payload: { city: Schema.String },
        success: Schema.Int,
        read: (sql, { city }) => sql.all`SELECT id FROM users WHERE city = ${city}`.length
      }
    }
  })

const Users = define()
const Indexed = define("CREATE INDEX by_city ON users (city)")

/**
 * Lets a handler seem slow without really blocking. `skip` moves the monotonic time of a clock from
 * `wrapClock` forward.
 */
const makeSkippableTime = () => {
  let skippedNanos = 0n
  const skip = (nanos: bigint) => {
    skippedNanos += nanos
  }
  const wrapClock = (clock: Clock.Clock): Clock.Clock =>
    Object.assign(Object.create(clock) as Clock.Clock, {
      monotonicTimeNanosUnsafe: () => clock.monotonicTimeNanosUnsafe() + skippedNanos
    })
  return { skip, wrapClock }
}

describe("commands that fail", () => {
  it.effect(
    "a command's declared error, violated constraint or exception reaches the caller, and changes nothing",
    () =>
      Effect.gen(function* () {
        const cluster = yield* RaftTest.make(Users)
        const users = cluster.remote(Users, yield* cluster.awaitLeader())
        const failToAdd = (name: string) => Effect.flip(users.Add({ name }))
        expect(yield* cluster.client(Users).Add({ name: "ann" })).toBe(1)
        expect(yield* failToAdd("ann")).toEqual(
          new SqlMachine.ConstraintViolated({ kind: "Unique", constraint: "users.name" })
        )
        expect(yield* failToAdd("mallory")).toEqual(new Banned())
        expect(yield* failToAdd("crash")).toMatchObject({
          reason: { _tag: "CommandFailed", detail: "a bug" }
        })
        expect(yield* cluster.client(Users).All()).toEqual([{ id: 1, name: "ann" }])

        // The type of the method lists the same three kinds of failure.
        type Errors = Effect.Error<ReturnType<typeof users.Add>>
        expectTypeOf<Errors["_tag"]>().toEqualTypeOf<"Banned" | "ConstraintViolated" | "RaftError">()
      })
  )

  it.effect("an asynchronous handler fails its command, which changes nothing", () =>
    Effect.gen(function* () {
      const asyncHandler = async (sql: SqlMachine.Sql) => {
        await Promise.resolve(sql.run`INSERT INTO users (name) VALUES ('early')`)
        return sql.run`INSERT INTO users (name) VALUES ('late')`
      }
      class Late extends SqlMachine.Service<Late>()("Users", {
        migrations: [createUsers],
        queries: { All },
        // The cast is needed because the types already forbid such a handler.
        commands: { Late: { apply: asyncHandler as never } }
      }) {}
      const result = Late.use((users) => Effect.all([Effect.flip(users.Late()), users.All()]))
      const [error, rows] = yield* Effect.provide(result, Late.layerMemory)
      expect(error.message).toContain("Late returned a Promise or an Effect, but must be synchronous")
      expect(rows).toEqual([])
    })
  )

  it.effect.each([
    { what: "a bare value", makeResult: (): unknown => 1, message: "returned no { success }" },
    {
      what: "a Promise as its success",
      makeResult: () => ({ success: Promise.reject(new Error("later")) }),
      message: "must be synchronous"
    },
    {
      what: "an undeclared error",
      makeResult: () => ({ error: "no" }),
      message: "Add its Schema to the command's error"
    }
  ])("a handler that returns $what fails its command, which changes nothing", ({ makeResult, message }) =>
    Effect.gen(function* () {
      const apply = (sql: SqlMachine.Sql) => {
        sql.run`INSERT INTO users (name) VALUES ('ann')`
        return makeResult() as { readonly success: number }
      }
      class Buggy extends SqlMachine.Service<Buggy>()("Users", {
        migrations: [createUsers],
        queries: { All },
        commands: { Insert: { success: Schema.Int, apply } }
      }) {}
      const calls = Buggy.use((users) => Effect.all([Effect.flip(users.Insert()), users.All()]))
      const [error, rows] = yield* Effect.provide(calls, Buggy.layerMemory)
      expect(error.message).toContain(message)
      expect(error).toMatchObject({ outcome: "none" })
      expect(rows).toEqual([])
    })
  )

  it.effect("replicas agree under random faults, and none keeps a row of a failed command", () =>
    Effect.gen(function* () {
      const workload = RaftTest.workload(Indexed, {
        next: ({ rng }) => ({
          _tag: rng.oneOf(["Add", "Remove"] as const),
          name: rng.oneOf(["ann", "bob", "mallory"])
        }),
        // Adding this user always fails, so no replica may ever keep the row.
        invariant: (sql) => sql.get`SELECT 1 FROM users WHERE name = 'mallory'` === undefined
      })
      // The simulation itself compares the replicas, and fails if they differ.
      yield* RaftTest.simulate(Indexed, workload, { runs: scaled(2) })
    }).pipe(TestStopwatch.provide)
  )
})

it.effect("a live query emits its first answer, and a new one after a command has changed it", () =>
  Effect.gen(function* () {
    const users = yield* Users
    const answers = yield* Stream.toQueue(users.All.changes(), { capacity: 4 })
    expect(yield* Queue.take(answers)).toEqual([])
    yield* users.Add({ name: "ann" })
    expect(yield* Queue.take(answers)).toEqual([{ id: 1, name: "ann" }])
  }).pipe(Effect.provide(Users.layerMemory))
)

it.effect("an allow rule decides by the current rows, and denies access if its statement throws", () =>
  Effect.gen(function* () {
    const denied = new AccessDenied({ kind: "PermissionDenied", detail: "not an admin" })
    class Guarded extends SqlMachine.Service<Guarded>()("Guarded", {
      migrations: ["CREATE TABLE admins (name TEXT PRIMARY KEY); INSERT INTO admins VALUES ('root')"],
      allow: {
        // NaN cannot be bound, so the statement throws for a caller without a name.
        operate: (sql, { id: name }) =>
          sql.get`SELECT 1 FROM admins WHERE name = ${name ?? Number.NaN}` !== undefined || denied
      },
      commands: {
        Clear: {
          apply: (sql) => {
            sql.run`DELETE FROM admins`
          }
        }
      }
    }) {}
    const cluster = yield* RaftTest.make(Guarded)
    const leader = cluster.at(Guarded, yield* cluster.awaitLeader())
    const clearAs = (name: string | null) =>
      Effect.provideService(leader.Clear(), Caller.Current, { kind: "client", id: name })
    expect((yield* Effect.flip(clearAs("ann"))).message).toContain("not an admin")
    expect((yield* Effect.flip(clearAs(null))).message).toContain("allow.operate of Guarded failed")

    // By clearing the table, root removes its own permission.
    yield* clearAs("root")
    expect((yield* Effect.flip(clearAs("root"))).message).toContain("not an admin")
  })
)

it.effect("a node with an invalid migration does not start", () =>
  Effect.gen(function* () {
    // The table is named `users`.
    const Broken = define("CREATE INDEX i ON user (city)")
    // The layer fails before it asks for a transport or a storage, so the cast may drop those requirements.
    const node = Broken.layer({ nodeId: "n1", members: { n1: "memory:n1" } }) as unknown as Layer.Layer<
      "Users",
      Error
    >
    expect((yield* Effect.flip(Layer.build(node))).message).toBe(
      "Users: migration 2: no such table: main.user (in: CREATE INDEX i ON user (city))"
    )
  })
)

describe("finding slow statements", () => {
  it.effect(
    "fullScans reports a statement that scans a table, but not after a migration has added an index",
    () =>
      Effect.gen(function* () {
        // `All` reads the whole table on purpose.
        const scansOf = (machine: SqlMachine.Any) =>
          SqlMachine.fullScans(machine).filter(({ handler }) => handler !== "All")
        // `fullScans` knows only the statements that have run.
        const callMethods = (users: typeof Users.Service) =>
          Effect.all([
            users.Add({ name: "ann" }),
            users.Remove({ name: "ann" }),
            users.CountInCity({ city: "Oslo" })
          ])
        yield* Effect.provide(Users.use(callMethods), Users.layerMemory)
        yield* Effect.provide(Indexed.use(callMethods), Indexed.layerMemory)
        expect(scansOf(Users)).toEqual([
          { handler: "CountInCity", statement: "SELECT id FROM users WHERE city = ?", plan: "SCAN users" }
        ])
        expect(scansOf(Indexed)).toEqual([])
      })
  )

  it.live("a query that blocks the event loop is named in a warning", () => {
    // A node warns if a handler takes a fifth of the election timeout or longer.
    const queryNanos = 100_000_000n
    const time = makeSkippableTime()
    class Slow extends SqlMachine.Service<Slow>()("Users", {
      migrations: [createUsers],
      queries: {
        Report: {
          success: Schema.Void,
          read: () => {
            time.skip(queryNanos)
          }
        }
      }
    }) {}

    const logs = LogCapture.make()
    const node = Slow.layer({
      nodeId: "n1",
      members: { n1: "memory:n1" },
      config: { requestTimeout: "1 minute" }
    }).pipe(Layer.provide([RaftTransport.layerMemory, RaftStorage.layerMemory, logs.layer]))
    return Effect.gen(function* () {
      const slow = yield* Slow
      yield* slow.Report()
      // The warning is logged by another fiber.
      yield* Effect.yieldNow
      expect(logs.lines.join()).toContain("Users: Report blocked the event loop")
    }).pipe(Effect.provide(node), Effect.updateService(Clock.Clock, time.wrapClock))
  })
})
