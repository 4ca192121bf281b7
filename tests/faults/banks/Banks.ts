/**
 * An in-memory state machine with one balance, in the variants that `edited-handler.faults.test.ts` deploys.
 * Each variant stands for a _binary_: one build of the same application.
 *
 * The application is to start charging a fee of 1 for each deposit. A node rebuilds its state by replaying
 * the log, so simply editing the handler would charge the fee for past deposits too. The right way is a new
 * version of the state machine, which applies only to later commands.
 */
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as Schema from "effect/Schema"

/** The Schemas of the command `Deposit`, which returns the new balance. */
const depositSchemas = { payload: { amount: Schema.Int }, success: Schema.Int }

/** Defines the first version of the bank. `add` computes the balance after a deposit. */
const defineFirstVersion = (add: (balance: number, amount: number) => number) => {
  class Bank extends StateMachine.Service<Bank>()("test/Bank", {
    state: Schema.Int,
    initial: 0,
    commands: {
      Deposit: {
        ...depositSchemas,
        apply: (balance, { amount }) => ({ state: add(balance, amount), success: add(balance, amount) })
      }
    },
    queries: { Balance: { success: Schema.Int, read: (balance) => balance } }
  }) {}
  return Bank
}

const BankV0 = defineFirstVersion((balance, amount) => balance + amount)

/** The second version, which charges the fee. */
class Bank extends StateMachine.Service<Bank>()("test/Bank", {
  previous: BankV0,
  commands: {
    Deposit: {
      ...depositSchemas,
      apply: (balance, { amount }) => ({ state: balance + amount - 1, success: balance + amount - 1 })
    }
  }
}) {}

export const banks = {
  /** Charges no fee. */
  original: BankV0,
  /** Has different code, but the same results, so it needs no new version. */
  refactored: defineFirstVersion((balance, amount) => amount + balance),
  /** Charges the fee without a new version, which is the bug that a node must detect. */
  edited: defineFirstVersion((balance, amount) => balance + amount - 1),
  /** Charges the fee in a new version. */
  versioned: Bank
}

export type Binary = keyof typeof banks
