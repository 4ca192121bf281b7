/**
 * `packed.e2e.test.ts` copies this test into a CommonJS project. Jest runs it in a separate realm, where the
 * errors of `node:sqlite` and `node:fs` are not instances of `Error`.
 */
const { expect, test } = require("@jest/globals")
const { NodeRaft } = require("@effect-raft/node")
const { SqlMachine } = require("@effect-raft/sqlite")
const { Effect, Schema } = require("effect")

class Users extends SqlMachine.Service()("app/Users", {
  migrations: ["CREATE TABLE users (email TEXT UNIQUE) STRICT"],
  commands: {
    Register: {
      payload: { email: Schema.String },
      apply: (sql, { email }) => {
        sql.run`INSERT INTO users VALUES (${email})`
      }
    }
  }
}) {}

const node = NodeRaft.layer(Users, {
  nodeId: "n1",
  members: { n1: process.env.ADDRESS },
  directory: "data",
  config: { requestTimeout: "1 minute" }
})

test("a node reopens its directory, and reports a duplicate as a violated constraint", async () => {
  const startAndRegister = Users.use((users) => users.Register({ email: "ann@example.com" })).pipe(
    Effect.provide(node)
  )
  await Effect.runPromise(startAndRegister)
  const error = await Effect.runPromise(Effect.flip(startAndRegister))
  expect(error).toMatchObject({ _tag: "ConstraintViolated", constraint: "users.email" })
}, 120_000)
