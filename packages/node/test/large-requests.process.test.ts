/**
 * Tests the option `maxCommandBytes`, which limits the size of commands and queries. A remote client has no
 * limit of its own, but learns the node's when it connects.
 *
 * Two nodes and a client run in this process, with real files and TCP.
 */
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

/** Adds up the lengths of the texts in its commands, so a request can be large while its answer is small. */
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
const defaultMaxCommandBytes = mebibyte

/**
 * Starts the nodes and the client, and returns the `Length` service of each. With `exactlyOnce`, commands are
 * sent within a session, which is a different kind of request.
 */
const start = ({ config, exactlyOnce }: { readonly config?: RaftConfig; readonly exactlyOnce: boolean }) =>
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
    return { nodes: nodes.map(Context.get(Length)), client: Context.get(client, Length) }
  })

it.live.each([true, false])(
  "a client's command and query of 20 MiB are refused, and its next call succeeds (exactlyOnce: %s)",
  (exactlyOnce) =>
    Effect.gen(function* () {
      const { client } = yield* start({ exactlyOnce })
      const text = "x".repeat(20 * mebibyte)

      const { outcome, reason } = yield* Effect.flip(client.Add({ text }))
      assert.strictEqual(specificOf(reason)._tag, "CommandTooLarge")
      assert.deepInclude(specificOf(reason), { _tag: "CommandTooLarge", maxBytes: defaultMaxCommandBytes })
      assert.strictEqual(outcome, "none")

      const queryError = yield* Effect.flip(client.With({ text }))
      assert.strictEqual(specificOf(queryError.reason)._tag, "InvalidQuery")

      // The total is only the length of this text, so the large command has not been applied.
      assert.strictEqual(yield* client.Add({ text: "x" }), 1)
    }).pipe(Effect.scoped)
)

it.live("a command of 18 MiB succeeds on each node and in a client if the nodes allow it", () =>
  Effect.gen(function* () {
    const { client, nodes } = yield* start({ config: { maxCommandBytes: "19 MiB" }, exactlyOnce: false })
    const text = "x".repeat(18 * mebibyte)
    // One of the two nodes is a follower, which has to forward its command to the leader.
    const totals = yield* Effect.forEach([...nodes, client], (service) => service.Add({ text }))
    assert.deepStrictEqual(totals, [18 * mebibyte, 36 * mebibyte, 54 * mebibyte])
  }).pipe(Effect.scoped)
)
