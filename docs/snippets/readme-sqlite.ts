import { Console, Effect, Schema } from "effect"
import { SqlMachine } from "@effect-raft/sqlite"

export class Users extends SqlMachine.Service<Users>()("app/Users", {
  migrations: ["CREATE TABLE users (email TEXT PRIMARY KEY) STRICT"],
  commands: {
    Register: {
      payload: { email: Schema.String },
      apply: (sql, { email }) => {
        sql.run`INSERT INTO users VALUES (${email})`
      }
    }
  }
}) {}

const program = Effect.gen(function* () {
  const users = yield* Users
  yield* users.Register({ email: "ann@example.com" })
  yield* users.Register({ email: "ann@example.com" })
}).pipe(Effect.catchTag("ConstraintViolated", ({ constraint }) => Console.log(constraint))) // users.email

await Effect.runPromise(Effect.provide(program, Users.layerMemory))
