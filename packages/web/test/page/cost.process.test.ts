/** What the command of a real page costs its server, in counts that do not depend on the machine. */
import { Caller, StateMachine } from "@effect-raft/core"
import { assert, it } from "@effect/vitest"
import { Context, Effect, Exit, Layer, Schema } from "effect"
import { HttpRouter, HttpServer } from "effect/http"
import { AsyncResult, AtomRegistry } from "effect/reactivity"
import { afterEach, vi } from "vitest"
import * as MachineAtoms from "../../src/MachineAtoms.ts"
import * as MachineWeb from "../../src/MachineWeb.ts"
import * as WebServer from "../../src/WebServer.ts"

const contract = { commands: { Add: {} }, queries: { Total: { success: Schema.Int } } }
const allow = () => true

/** The state of each run of the query. */
const runs: Array<number> = []

class Counter extends StateMachine.Service<Counter>()("test/Counter", {
  state: Schema.Int,
  initial: 0,
  commands: { Add: { allow, apply: (total) => ({ state: total + 1 }) } },
  queries: {
    Total: {
      allow,
      success: Schema.Int,
      read: (total) => {
        runs.push(total)
        return total
      }
    }
  }
}) {}

const Server = HttpRouter.serve(
  MachineWeb.layer("counter", contract, Counter, { caller: () => Effect.succeed(Caller.web("ann")) }),
  { disableLogger: true, disableListenLog: true }
).pipe(Layer.provideMerge(WebServer.layer({ port: 0, drainDelay: 0 })), Layer.provide(Counter.layerMemory))

afterEach(() => vi.unstubAllGlobals())

it.live("a command with an optimistic update opens no subscription, and runs the query once", () =>
  Effect.gen(function* () {
    const requests: Array<string> = []
    class RecordingWebSocket extends WebSocket {
      override send(frame: string) {
        const { tag } = JSON.parse(frame) as { readonly tag?: string }
        if (tag !== undefined) requests.push(tag)
        super.send(frame)
      }
    }
    vi.stubGlobal("WebSocket", RecordingWebSocket)
    const { address } = Context.get(yield* Layer.build(Server), HttpServer.HttpServer)
    const counter = MachineAtoms.make(contract, { urls: [`${HttpServer.formatAddress(address)}/counter`] })
    const registry = Context.get(yield* Layer.build(AtomRegistry.layer), AtomRegistry.AtomRegistry)
    const total = counter.live("Total", {})
    registry.mount(total)
    yield* AtomRegistry.getResult(registry, total)
    requests.length = runs.length = 0

    const add = registry.get(counter.command("Add", (_, update) => update("Total", {}, (shown) => shown + 1)))
    for (const expected of [1, 2, 3]) {
      assert.deepEqual(yield* Effect.promise(() => add({})), Exit.void)
      assert.equal(AsyncResult.getOrThrow(registry.get(total)), expected)
      assert.isFalse(registry.get(total).waiting)
    }
    assert.deepEqual(requests, ["Add", "Add", "Add"])
    assert.deepEqual(runs, [1, 2, 3])
  })
)
