/** Requests of a remote client that are larger than the nodes accept. */
import type { RaftConfig } from "@effect-raft/core/RaftConfig"
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { assert, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as LongTimeouts from "../../../tools/vitest/LongTimeouts.ts"
import { addresses, temporaryDirectory } from "../../../tests/support/Command.ts"
import { specificOf } from "@effect-raft/core/RaftError"

class Length extends StateMachine.Service<Length>()("test/Length", {
  state: Schema.Int,
  initial: 0,
  commands: {
    Add: {
      payload: { text: Schema.String },
      success: Schema.Int,
      apply: (total, { text }) => ({ state: total + text.length, success: total + text.length })
    }
  },
  queries: {
    With: {
      payload: { text: Schema.String },
      success: Schema.Int,
      read: (total, { text }) => total + text.length
    }
  }
}) {}

const mebibyte = 1024 * 1024

/** The service on each of two nodes, and in a client. */
const start = (config: RaftConfig, exactlyOnce: boolean) =>
  Effect.gen(function* () {
    const members = yield* Effect.map(addresses, ({ n1, n2 }) => ({ n1, n2 }))
    const clients = yield* addresses
    const nodes = yield* Effect.forEach(["n1", "n2"] as const, (nodeId) =>
      Effect.flatMap(temporaryDirectory, (directory) =>
        Layer.build(
          NodeRaft.layer(Length, {
            nodeId,
            members,
            directory,
            clients: clients[nodeId],
            config: { ...LongTimeouts.config, ...config },
            exactlyOnce
          })
        )
      )
    )
    const client = yield* Layer.build(
      NodeRaft.layerClient(Length, {
        ...LongTimeouts.client,
        endpoints: [clients.n1, clients.n2],
        exactlyOnce
      })
    )
    return [...nodes, client].map(Context.get(Length))
  })

it.live.each([true, false])(
  "a command of 20 MiB fails with CommandTooLarge, and the next call succeeds (exactlyOnce: %s)",
  (exactlyOnce) =>
    Effect.gen(function* () {
      const length = (yield* start({}, exactlyOnce)).at(-1)!
      const text = "x".repeat(20 * mebibyte)
      const { outcome, reason } = yield* Effect.flip(length.Add({ text }))
      assert.strictEqual(specificOf(reason)._tag, "CommandTooLarge")
      assert.deepInclude(specificOf(reason), { _tag: "CommandTooLarge", maxBytes: mebibyte })
      assert.strictEqual(outcome, "none")
      assert.strictEqual(specificOf((yield* Effect.flip(length.With({ text }))).reason)._tag, "InvalidQuery")
      assert.strictEqual(yield* length.Add({ text: "x" }), 1)
    }).pipe(Effect.scoped)
)

it.live("a command of 18 MiB succeeds on each node and in a client if the nodes allow it", () =>
  Effect.gen(function* () {
    const services = yield* start({ maxCommandBytes: "19 MiB" }, false)
    const text = "x".repeat(18 * mebibyte)
    const totals = yield* Effect.forEach(services, (length) => length.Add({ text }))
    assert.deepStrictEqual(totals, [18 * mebibyte, 36 * mebibyte, 54 * mebibyte])
  }).pipe(Effect.scoped)
)
