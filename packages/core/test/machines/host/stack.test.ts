/**
 * `docs/ARCHITECTURE.md` has a table of the functions through which a committed command reaches its handler.
 * This test compares a copy of that list with the real stack of a handler, on a real node. If it fails,
 * update both the table and the list.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as StateMachine from "../../../src/StateMachine.ts"
import * as MemoryStorage from "../../../src/internal/raft/memory/MemoryStorage.ts"
import * as MemoryTransport from "../../../src/internal/raft/memory/MemoryTransport.ts"

/** `Trace` replies with the stack trace of its own handler. */
class Probe extends StateMachine.Service<Probe>()("test/Probe", {
  state: Schema.Null,
  initial: null,
  commands: { Trace: { success: Schema.String, apply: (state) => ({ state, success: new Error().stack! }) } }
}) {}

// `layerMemory` would give a different stack, because it has no sessions and puts checks around the handler.
// The short timeouts only save time, since the test runs on the real clock.
const node = Probe.layer({
  nodeId: "n1",
  members: { n1: "n1" },
  config: { electionTimeout: "100 millis", heartbeatInterval: "10 millis" }
}).pipe(Layer.provide([MemoryStorage.layer, MemoryTransport.layer]))

/**
 * Takes "name" from a frame such as "at Object.name (file:1:2)" or "at Object.name [as alias] (file:1:2)".
 */
const functionNameOf = (frame: string) => /(\w+) [[(]/.exec(frame)?.[1]

it.live("a command of a session reaches its handler in the nine frames that ARCHITECTURE.md lists", () =>
  Effect.gen(function* () {
    const probe = yield* Probe
    const stack = yield* probe.Trace()
    // The first line is the error's message. The frames follow, the innermost first.
    const innermostFrames = stack.split("\n").slice(1, 10)
    assert.deepStrictEqual(innermostFrames.map(functionNameOf).toReversed(), [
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
