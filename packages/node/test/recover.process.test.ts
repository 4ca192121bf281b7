/**
 * The first start after `FileAdmin.recover` takes a snapshot at once, so it must check the state before that.
 */
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as FileAdmin from "@effect-raft/storage-file/FileAdmin"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as LongTimeouts from "../../../tools/vitest/LongTimeouts.ts"
import * as NodeRaft from "../src/NodeRaft.ts"
import { addresses, temporaryDirectory } from "../../../tests/support/Command.ts"

const bankWithFee = (fee: number) =>
  StateMachine.Service<object>()("test/Bank", {
    state: Schema.Int,
    initial: 0,
    commands: { Deposit: { apply: (balance) => ({ state: balance + 10 - fee }) } }
  })

it.live("a recovered node refuses an edited handler, and then starts with the previous one", () =>
  Effect.gen(function* () {
    const directory = yield* temporaryDirectory
    const config = LongTimeouts.soleConfig
    const options = { nodeId: "n1", members: { n1: (yield* addresses).n1 }, directory, config }
    const deposit = (fee: number) => {
      const Bank = bankWithFee(fee)
      const balance = Bank.use((bank) => Effect.andThen(bank.Deposit(), bank.state()))
      return Effect.provide(balance, NodeRaft.layer(Bank, options))
    }
    yield* deposit(0)
    yield* FileAdmin.recover({ directory })
    assert.deepInclude(yield* Effect.flip(deposit(1)), { _tag: "HistoryChanged", machine: "test/Bank" })
    assert.strictEqual(yield* deposit(0), 20)
  })
)
