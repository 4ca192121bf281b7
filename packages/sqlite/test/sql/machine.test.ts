import { AccessDenied } from "@effect-raft/core/RaftError"
import * as Caller from "@effect-raft/core/Caller"
import * as RaftStorage from "@effect-raft/core/RaftStorage"
import * as RaftTransport from "@effect-raft/core/RaftTransport"
import { RaftTest } from "@effect-raft/testing"
import { expect, expectTypeOf, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Queue from "effect/Queue"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { scaled } from "../../../../tools/vitest/Scale.ts"
import * as SqlMachine from "../../src/SqlMachine.ts"
import * as TestStopwatch from "../../../../tests/support/TestStopwatch.ts"

class Banned extends Schema.TaggedError<Banned>()("Banned", {}) {}
const User = Schema.Struct({ id: Schema.Int, name: Schema.String })

const schema = "CREATE TABLE users (id INTEGER PRIMARY KEY, name TEXT UNIQUE, city TEXT) STRICT"
const All = {
  success: Schema.Array(User),
  read: (sql: SqlMachine.ReadSql) => sql.all<typeof User.Type>`SELECT id, name FROM users ORDER BY id`
}

const define = (...later: ReadonlyArray<string>) =>
  SqlMachine.Service<"Users">()("Users", {
    migrations: [schema, ...later],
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
      In: {
        payload: { city: Schema.String },
        success: Schema.Int,
        read: (sql, { city }) => sql.all`SELECT id FROM users WHERE city = ${city}`.length
      }
    }
  })

const Users = define()
const Indexed = define("CREATE INDEX by_city ON users (city)")

it.effect("an error, a violated constraint and an exception reach the caller, and change nothing", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Users)
    const users = cluster.remote(Users, yield* cluster.awaitLeader())
    const add = (name: string) => Effect.flip(users.Add({ name }))
    expect(yield* cluster.client(Users).Add({ name: "ann" })).toBe(1)
    expect(yield* add("ann")).toEqual(
      new SqlMachine.ConstraintViolated({ kind: "Unique", constraint: "users.name" })
    )
    expect(yield* add("mallory")).toEqual(new Banned())
    expect(yield* add("crash")).toMatchObject({ reason: { _tag: "CommandFailed", detail: "a bug" } })
    expect(yield* cluster.client(Users).All()).toEqual([{ id: 1, name: "ann" }])
    type Errors = Effect.Error<ReturnType<typeof users.Add>>
    expectTypeOf<Errors["_tag"]>().toEqualTypeOf<"Banned" | "ConstraintViolated" | "RaftError">()
  })
)

it.effect("changes of a query emits each new answer", () =>
  Effect.gen(function* () {
    const users = yield* Users
    const answers = yield* Stream.toQueue(users.All.changes(), { capacity: 4 })
    expect(yield* Queue.take(answers)).toEqual([])
    yield* users.Add({ name: "ann" })
    expect(yield* Queue.take(answers)).toEqual([{ id: 1, name: "ann" }])
  }).pipe(Effect.provide(Users.layerMemory))
)

it.effect("replicas agree under random faults, with snapshots", () =>
  RaftTest.simulate(
    Indexed,
    RaftTest.workload(Indexed, {
      next: ({ rng }) => ({
        _tag: rng.oneOf(["Add", "Remove"] as const),
        name: rng.oneOf(["ann", "bob", "mallory"])
      }),
      invariant: (sql) => sql.get`SELECT 1 FROM users WHERE name = 'mallory'` === undefined
    }),
    { runs: scaled(2) }
  ).pipe(TestStopwatch.provide)
)

it.effect("a test sees the statements that scan a table, until a migration adds an index", () =>
  Effect.gen(function* () {
    const scansOf = (machine: SqlMachine.Any) =>
      SqlMachine.fullScans(machine).filter(({ handler }) => handler !== "All")
    const use = (users: typeof Users.Service) =>
      Effect.all([users.Add({ name: "ann" }), users.Remove({ name: "ann" }), users.In({ city: "Oslo" })])
    yield* Effect.provide(Users.use(use), Users.layerMemory)
    yield* Effect.provide(Indexed.use(use), Indexed.layerMemory)
    expect(scansOf(Users)).toEqual([
      { handler: "In", statement: "SELECT id FROM users WHERE city = ?", plan: "SCAN users" }
    ])
    expect(scansOf(Indexed)).toEqual([])
  })
)

it.effect("allow reads the database, and denies access if it fails", () =>
  Effect.gen(function* () {
    const denied = new AccessDenied({ kind: "PermissionDenied", detail: "not an admin" })
    class Guarded extends SqlMachine.Service<Guarded>()("Guarded", {
      migrations: ["CREATE TABLE admins (name TEXT PRIMARY KEY); INSERT INTO admins VALUES ('root')"],
      allow: {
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
    const clear = (name: string | null) =>
      Effect.provideService(leader.Clear(), Caller.Current, { kind: "client", id: name })
    expect((yield* Effect.flip(clear("ann"))).message).toContain("not an admin")
    expect((yield* Effect.flip(clear(null))).message).toContain("allow.operate of Guarded failed")
    yield* clear("root")
    expect((yield* Effect.flip(clear("root"))).message).toContain("not an admin")
  })
)

it.effect("an asynchronous handler fails its command, which changes nothing", () =>
  Effect.gen(function* () {
    const late = async (sql: SqlMachine.Sql) => {
      await Promise.resolve(sql.run`INSERT INTO users (name) VALUES ('early')`)
      return sql.run`INSERT INTO users (name) VALUES ('late')`
    }
    class Late extends SqlMachine.Service<Late>()("Users", {
      migrations: [schema],
      queries: { All },
      commands: { Late: { apply: late as never } }
    }) {}
    const result = Late.use((users) => Effect.all([Effect.flip(users.Late()), users.All()]))
    const [error, rows] = yield* Effect.provide(result, Late.layerMemory)
    expect(error.message).toContain("Late returned a Promise or an Effect, but must be synchronous")
    expect(rows).toEqual([])
  })
)

it.effect.each<readonly [message: string, result: () => unknown]>([
  ["returned no { success }", () => 1],
  ["must be synchronous", () => ({ success: Promise.reject(new Error("later")) })],
  ["Add its Schema to the command's error", () => ({ error: "no" })]
])("an invalid result undoes its command: $0", ([message, result]) =>
  Effect.gen(function* () {
    const apply = (sql: SqlMachine.Sql) => {
      sql.run`INSERT INTO users (name) VALUES ('ann')`
      return result() as { readonly success: number }
    }
    class Slips extends SqlMachine.Service<Slips>()("Users", {
      migrations: [schema],
      queries: { All },
      commands: { Slip: { success: Schema.Int, apply } }
    }) {}
    const calls = Slips.use((users) => Effect.all([Effect.flip(users.Slip()), users.All()]))
    const [error, rows] = yield* Effect.provide(calls, Slips.layerMemory)
    expect(error.message).toContain(message)
    expect([error, rows]).toMatchObject([{ outcome: "none" }, []])
  })
)

it.effect("a node with an invalid migration does not start", () =>
  Effect.gen(function* () {
    const Broken = define("CREATE INDEX i ON user (city)")
    // It fails before it asks for a transport or a storage.
    const node = Broken.layer({ nodeId: "n1", members: { n1: "memory:n1" } }) as unknown as Layer.Layer<
      "Users",
      Error
    >
    expect((yield* Effect.flip(Layer.build(node))).message).toBe(
      "Users: migration 2: no such table: main.user (in: CREATE INDEX i ON user (city))"
    )
  })
)

it.live("a slow query is named in a warning", () => {
  let spentNanos = 0n
  class Slow extends SqlMachine.Service<Slow>()("Users", {
    migrations: [schema],
    queries: { Report: { success: Schema.Void, read: () => void (spentNanos += 100_000_000n) } }
  }) {}
  const warnings: Array<string> = []
  const logger = Logger.make(({ message }) => warnings.push(String(message)))
  const node = Slow.layer({
    nodeId: "n1",
    members: { n1: "memory:n1" },
    config: { requestTimeout: "1 minute" }
  }).pipe(Layer.provide([RaftTransport.layerMemory, RaftStorage.layerMemory, Logger.layer([logger])]))
  return Effect.gen(function* () {
    const slow = yield* Slow
    yield* slow.Report()
    yield* Effect.yieldNow
    expect(warnings.join()).toContain("Users: Report blocked the event loop")
  }).pipe(
    Effect.provide(node),
    Effect.updateService(Clock.Clock, (clock) =>
      Object.assign(Object.create(clock) as Clock.Clock, {
        monotonicTimeNanosUnsafe: () => clock.monotonicTimeNanosUnsafe() + spentNanos
      })
    )
  )
})
