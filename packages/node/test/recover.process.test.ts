/**
 * Tests the first start of a node, on real files, after `FileAdmin.recover` has made it the only member of
 * its cluster.
 *
 * A starting node replays its log, and fails with `HistoryChanged` if an edited handler yields another state
 * than before. After a recovery, the node takes a snapshot at once. It must check the state before that, or
 * the snapshot would make the wrong state permanent.
 */
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as FileAdmin from "@effect-raft/storage-file/FileAdmin"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as LongTimeouts from "../../../tools/vitest/LongTimeouts.ts"
import * as NodeRaft from "../src/NodeRaft.ts"
import { addresses, temporaryDirectory } from "../../../tests/support/Command.ts"
import * as LogCapture from "../../../tests/support/LogCapture.ts"

/** A state machine whose only command deposits 10, less the fee. Another fee stands for an edited handler. */
const bankWithFee = (fee: number) =>
  StateMachine.Service<object>()("test/Bank", {
    state: Schema.Int,
    initial: 0,
    commands: { Deposit: { apply: (balance) => ({ state: balance + 10 - fee }) } }
  })

it.live(
  "a recovered node refuses to start with an edited handler, and then still starts with the original one",
  () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const config = LongTimeouts.soleConfig
      const options = { nodeId: "n1", members: { n1: (yield* addresses).n1 }, directory, config }
      /** Starts the node, makes one deposit, stops the node, and returns the balance. */
      const startAndDeposit = ({ fee }: { readonly fee: number }) => {
        const Bank = bankWithFee(fee)
        const balance = Bank.use((bank) => Effect.andThen(bank.Deposit(), bank.state()))
        return Effect.provide(balance, NodeRaft.layer(Bank, options))
      }

      yield* startAndDeposit({ fee: 0 })
      yield* FileAdmin.recover({ directory })

      const error = yield* Effect.flip(startAndDeposit({ fee: 1 }))
      assert.deepInclude(error, { _tag: "HistoryChanged", machine: "test/Bank" })

      // The balance has two deposits without a fee, so the refused start has left no trace in it.
      assert.strictEqual(yield* startAndDeposit({ fee: 0 }), 20)
    })
)

it.live("a recovered node starts although its state has an undeclared field, and logs that it drops it", () =>
  Effect.gen(function* () {
    const Ledger = StateMachine.Service<object>()("test/Ledger", {
      state: Schema.Struct({ cents: Schema.Int }),
      initial: { cents: 0 },
      commands: {
        Pay: { apply: (state) => ({ state: { cents: state.cents + 10, currency: "JPY" } as typeof state }) }
      }
    })
    const directory = yield* temporaryDirectory
    const config = LongTimeouts.soleConfig
    const layer = NodeRaft.layer(Ledger, {
      nodeId: "n1",
      members: { n1: (yield* addresses).n1 },
      directory,
      config
    })
    yield* Effect.provide(
      Ledger.use((ledger) => ledger.Pay()),
      layer
    )
    yield* FileAdmin.recover({ directory })

    const logs = LogCapture.make()
    const state = yield* Ledger.use((ledger) => ledger.state()).pipe(
      Effect.provide(Layer.provide(layer, logs.layer))
    )
    assert.strictEqual(state.cents, 10)
    assert.include(logs.linesAt("Error").join(), "drops state.currency of test/Ledger")
  })
)
