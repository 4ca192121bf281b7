/**
 * A small, typical state machine for tests and benchmarks: accounts whose balances never go below zero. It
 * has a command that always succeeds, a command with a typed error, and a query. The state maps the name of
 * each account to its balance.
 */
import * as Schema from "effect/Schema"
import * as StateMachine from "../../src/StateMachine.ts"

export class InsufficientFunds extends Schema.TaggedError<InsufficientFunds>()("InsufficientFunds", {
  balance: Schema.Int
}) {}

export class Bank extends StateMachine.Service<Bank>()("test/Bank", {
  state: Schema.Record(Schema.String, Schema.Int),
  initial: {},
  commands: {
    Deposit: {
      payload: { to: Schema.String, amount: Schema.Natural },
      apply: (accounts, { to, amount }) => ({ state: { ...accounts, [to]: (accounts[to] ?? 0) + amount } })
    },
    /** Moves money, if there is enough. */
    Transfer: {
      payload: { from: Schema.String, to: Schema.String, amount: Schema.Natural },
      error: InsufficientFunds,
      apply: (accounts, { from, to, amount }) => {
        const balance = accounts[from] ?? 0
        if (balance < amount) return { error: new InsufficientFunds({ balance }) }
        const paid = { ...accounts, [from]: balance - amount }
        return { state: { ...paid, [to]: (paid[to] ?? 0) + amount } }
      }
    }
  },
  queries: {
    Balance: {
      payload: { of: Schema.String },
      success: Schema.Int,
      read: (accounts, { of }) => accounts[of] ?? 0
    }
  }
}) {}
