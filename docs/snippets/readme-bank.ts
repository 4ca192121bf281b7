import { Console, Effect, Schema } from "effect"
import { SqlMachine } from "@effect-raft/sqlite"

class Bank extends SqlMachine.Service<Bank>()("app/Bank", {
  migrations: ["CREATE TABLE deposits (account TEXT, amount INT)"],
  commands: {
    Deposit: {
      payload: { account: Schema.String, amount: Schema.Int },
      apply: (sql, { account, amount }) => {
        sql.run`INSERT INTO deposits VALUES (${account}, ${amount})`
      }
    }
  },
  queries: {
    Balance: {
      payload: { account: Schema.String },
      success: Schema.Int,
      read: (sql, { account }) => {
        const row = sql.get<{ sum: number | null }>`
          SELECT sum(amount) AS sum FROM deposits WHERE account = ${account}`
        return row?.sum ?? 0
      }
    }
  }
}) {}

const program = Effect.gen(function* () {
  const bank = yield* Bank
  yield* bank.Deposit({ account: "ann", amount: 30 })
  yield* bank.Deposit({ account: "ann", amount: 12 })
  yield* Console.log(yield* bank.Balance({ account: "ann" })) // 42
})

await Effect.runPromise(Effect.provide(program, Bank.layerMemory))
