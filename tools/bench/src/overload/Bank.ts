/**
 * The application that the overload benchmark runs: a SQL state machine with one command, which transfers
 * money between two accounts and returns the sender's new balance. Balances start at zero and may become
 * negative, so no transfer is rejected for lack of money.
 */
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import * as Schema from "effect/Schema"

const accounts = 10_000

export const contract = {
  commands: {
    Transfer: { payload: { from: Schema.Int, to: Schema.Int, amount: Schema.Int }, success: Schema.Int }
  }
}

export class Bank extends SqlMachine.Service<Bank>()("bench/Bank", {
  migrations: [
    `CREATE TABLE accounts (id INTEGER PRIMARY KEY, balance INTEGER NOT NULL);
     CREATE TABLE history (sender INTEGER NOT NULL, recipient INTEGER NOT NULL, amount INTEGER NOT NULL);
     WITH n(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n LIMIT ${accounts}) INSERT INTO accounts SELECT i, 0 FROM n`
  ],
  ...SqlMachine.implement(contract, {
    Transfer: {
      allow: () => true,
      apply: (sql, { amount, from, to }) => {
        sql.run`UPDATE accounts SET balance = balance - ${amount} WHERE id = ${from}`
        sql.run`UPDATE accounts SET balance = balance + ${amount} WHERE id = ${to}`
        sql.run`INSERT INTO history VALUES (${from}, ${to}, ${amount})`
        return {
          success: sql.get<{ balance: number }>`SELECT balance FROM accounts WHERE id = ${from}`!.balance
        }
      }
    }
  })
}) {}

/**
 * Returns the payload of the call with this number. Multiplying by two primes scatters the senders and the
 * recipients over the accounts, in the same way in every run.
 */
export const makeTransfer = (number: number) => ({
  from: (number * 7919) % accounts,
  to: (number * 104_729 + 1) % accounts,
  amount: 1 + (number % 100)
})
