/** A bank in memory and one in SQLite, in several binaries. A fee of 1 for each deposit is the fix to be rolled out. */
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import * as Schema from "effect/Schema"

const deposit = { payload: { amount: Schema.Int }, success: Schema.Int }

const inMemory = (add: (balance: number, amount: number) => number) => {
  class Bank extends StateMachine.Service<Bank>()("test/Bank", {
    state: Schema.Int,
    initial: 0,
    commands: {
      Deposit: {
        ...deposit,
        apply: (balance, { amount }) => ({ state: add(balance, amount), success: add(balance, amount) })
      }
    },
    queries: { Balance: { success: Schema.Int, read: (balance) => balance } }
  }) {}
  return Bank
}

const BankV0 = inMemory((balance, amount) => balance + amount)

class Bank extends StateMachine.Service<Bank>()("test/Bank", {
  previous: BankV0,
  commands: {
    Deposit: {
      ...deposit,
      apply: (balance, { amount }) => ({ state: balance + amount - 1, success: balance + amount - 1 })
    }
  }
}) {}

const readBalance = (sql: SqlMachine.ReadSql) =>
  sql.get<{ balance: number }>`SELECT balance FROM account`!.balance

const update = (sql: SqlMachine.Sql, expression: string, amount: number) => {
  sql.execute(`UPDATE account SET balance = ${expression}`, [amount])
  return { success: readBalance(sql) }
}

const inSqlite = (expression: string) => {
  class SqlBank extends SqlMachine.Service<SqlBank>()("test/Bank", {
    migrations: ["CREATE TABLE account (balance INTEGER NOT NULL); INSERT INTO account VALUES (0)"],
    commands: { Deposit: { ...deposit, apply: (sql, { amount }) => update(sql, expression, amount) } },
    queries: { Balance: { success: Schema.Int, read: readBalance } }
  }) {}
  return SqlBank
}

export const banks = {
  Schema: {
    original: BankV0,
    refactored: inMemory((balance, amount) => amount + balance),
    edited: inMemory((balance, amount) => balance + amount - 1),
    versioned: Bank
  },
  SQLite: {
    original: inSqlite("balance + ?"),
    refactored: inSqlite("? + balance"),
    edited: inSqlite("balance + ? - 1"),
    // A SQL machine has no versions: the edit is the fix.
    versioned: inSqlite("balance + ? - 1")
  }
}

export type Kind = keyof typeof banks
export type Binary = keyof (typeof banks)[Kind]
