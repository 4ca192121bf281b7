import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as StateMachine from "../../../src/StateMachine.ts"
import * as MemoryStorage from "../../../src/internal/raft/memory/MemoryStorage.ts"
import * as MemoryTransport from "../../../src/internal/raft/memory/MemoryTransport.ts"

class Probe extends StateMachine.Service<Probe>()("test/Probe", {
  state: Schema.Null,
  initial: null,
  commands: { Trace: { success: Schema.String, apply: (state) => ({ state, success: new Error().stack! }) } }
}) {}

// Not `layerMemory`, which has no sessions, and puts its checks around the handler.
const node = Probe.layer({
  nodeId: "n1",
  members: { n1: "n1" },
  config: { electionTimeout: "100 millis", heartbeatInterval: "10 millis" }
}).pipe(Layer.provide([MemoryStorage.layer, MemoryTransport.layer]))

it.live("a command of a session reaches its handler in the nine frames that ARCHITECTURE.md lists", () =>
  Effect.gen(function* () {
    const stack = yield* (yield* Probe).Trace()
    const names = stack
      .split("\n")
      .slice(1, 10)
      .map((frame) => /(\w+) [[(]/.exec(frame)?.[1])
    assert.deepStrictEqual(names.toReversed(), [
      "applyBatch",
      "applyCommitted",
      "routeEntry",
      "applyEntry",
      "applyOnce",
      "applyCommand",
      "execute",
      "runHandler",
      "apply"
    ])
  }).pipe(Effect.provide(node))
)
