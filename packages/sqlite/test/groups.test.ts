/**
 * Tests a SQL machine whose keys are spread over several Raft groups (`Groups.Service`). The groups run on
 * `layerMemory`, so their databases are in memory.
 */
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

class TwoGroups extends Groups.Service<TwoGroups>()("test/Two", { machine: Users, count: 2 }) {}

// A key belongs to the group whose index is the key's CRC-32 modulo the number of groups.
const nameInFirstGroup = "123456789"
const nameInSecondGroup = "a"

/** Tries to register a name in every group, and returns for each group whether the name was already taken. */
const registerEverywhere = (name: string) =>
  TwoGroups.use(({ all }) =>
    Effect.forEach(all, (users) =>
      users.Register({ name }).pipe(
        Effect.as(false),
        Effect.catchTag("ConstraintViolated", () => Effect.succeed(true))
      )
    )
  )

it.effect("each group has its own database, so a name is taken only in the group that owns it", () =>
  Effect.gen(function* () {
    const { forKey } = yield* TwoGroups
    for (const name of [nameInSecondGroup, nameInFirstGroup]) yield* forKey(name).Register({ name })

    assert.deepStrictEqual(yield* registerEverywhere(nameInSecondGroup), [false, true])
    assert.deepStrictEqual(yield* registerEverywhere(nameInFirstGroup), [true, false])
  }).pipe(Effect.provide(TwoGroups.layerMemory))
)
