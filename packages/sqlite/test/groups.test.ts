/** A SQL machine in several groups of one process. */
import { mkdtempSync, readdirSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { Groups, RaftTransport } from "@effect-raft/core"
import { SqlMachine } from "@effect-raft/sqlite"
import { FileStorage } from "@effect-raft/storage-file"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"

class Users extends SqlMachine.Service<Users>()("test/Users", {
  schema: "CREATE TABLE users (name TEXT PRIMARY KEY) STRICT",
  commands: {
    Register: {
      payload: { name: Schema.String },
      apply: (sql, { name }) => {
        sql.run`INSERT INTO users VALUES (${name})`
      }
    }
  }
}) {}

class Two extends Groups.Service<Two>()("test/Two", { machine: Users, count: 2 }) {}
class Three extends Groups.Service<Three>()("test/Three", { machine: Users, count: 3 }) {}

/** For each group, whether it had this name already. */
const registerEverywhere = (name: string) =>
  Two.use(({ all }) =>
    Effect.forEach(all, (users) =>
      users.Register({ name }).pipe(
        Effect.as(false),
        Effect.catchTag("ConstraintViolated", () => Effect.succeed(true))
      )
    )
  )

const register = Two.use(({ forKey }) =>
  Effect.forEach(["a", "123456789"], (name) => forKey(name).Register({ name }))
)

const expectRouted = Effect.gen(function* () {
  assert.deepStrictEqual(yield* registerEverywhere("a"), [false, true])
  assert.deepStrictEqual(yield* registerEverywhere("123456789"), [true, false])
})

it.effect("in memory, each group has its own database", () =>
  Effect.provide(Effect.andThen(register, expectRouted), Two.layerMemory)
)

it.live("each group has its own database file, which outlasts a restart and a start with another count", () =>
  Effect.gen(function* () {
    const directory = yield* Effect.acquireRelease(
      Effect.sync(() => mkdtempSync(join(tmpdir(), "effect-raft-"))),
      (path) => Effect.sync(() => rmSync(path, { recursive: true, force: true }))
    )
    const config = { electionTimeout: "100 millis", heartbeatInterval: "20 millis" } as const
    const options = { nodeId: "n1", members: { n1: "memory:1" }, config }
    const services = Layer.merge(RaftTransport.layerMemory, FileStorage.layer({ directory }))
    yield* Effect.provide(register, Layer.provide(Two.layer(options), services))
    for (const id of ["0-of-2", "1-of-2"])
      assert.include(readdirSync(join(directory, "groups", id)), "state.0.db")

    const refused = yield* Effect.flip(
      Effect.provide(Effect.void, Layer.provide(Three.layer(options), services))
    )
    assert.include(refused.message, "set the count to 2")
    assert.deepStrictEqual(readdirSync(join(directory, "groups")), ["0-of-2", "1-of-2"])
    yield* Effect.provide(expectRouted, Layer.provide(Two.layer(options), services))
  })
)
