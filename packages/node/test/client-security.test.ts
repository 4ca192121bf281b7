/**
 * Tests that a remote client doesn't talk to another host without TLS, unless it has the option `insecure`.
 * The check is part of building the client's layer, so no node is needed.
 */
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"

class Total extends StateMachine.Service<Total>()("test/Total", {
  state: Schema.Int,
  initial: 0,
  commands: { Add: { apply: (total) => ({ state: total + 1 }) } }
}) {}

// This address is reserved for documentation (RFC 5737), so no host has it. That doesn't matter, because a
// client connects only at its first call.
const endpoints = ["192.0.2.1:7201"]

it.live("a client without TLS refuses an endpoint on another host, unless insecure is set", () =>
  Effect.gen(function* () {
    const error = yield* Effect.flip(Layer.build(NodeRaft.layerClient(Total, { endpoints })))
    assert.match(error.message, /192\.0\.2\.1/)
    yield* Layer.build(NodeRaft.layerClient(Total, { endpoints, insecure: true }))
  }).pipe(Effect.scoped)
)
