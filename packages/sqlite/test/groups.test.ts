/** A SQL machine in several groups. */
import { Groups } from "@effect-raft/core"
import { SqlMachine } from "@effect-raft/sqlite"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"

class Users extends SqlMachine.Service<Users>()("test/Users", {
  migrations: ["CREATE TABLE users (name TEXT PRIMARY KEY) STRICT"],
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
