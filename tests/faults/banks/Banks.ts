/** A bank in memory, in several binaries. A fee of 1 for each deposit is the fix to be rolled out. */
import * as StateMachine from "@effect-raft/core/StateMachine"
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

export const banks = {
  original: BankV0,
  refactored: inMemory((balance, amount) => amount + balance),
  edited: inMemory((balance, amount) => balance + amount - 1),
  versioned: Bank
}

export type Binary = keyof typeof banks
