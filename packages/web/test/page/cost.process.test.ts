/**
 * Tests what a web page's command costs its server. It counts requests and runs of a query, which unlike
 * times are the same on every host. The page's client, its WebSocket and the server are real.
 */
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

/** The total that each run of the query has read. */
const queryRuns: Array<number> = []

class Counter extends StateMachine.Service<Counter>()("test/Counter", {
  state: Schema.Int,
  initial: 0,
  commands: { Add: { allow, apply: (total) => ({ state: total + 1 }) } },
  queries: {
    Total: {
      allow,
      success: Schema.Int,
      read: (total) => {
        queryRuns.push(total)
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

it.live("a command with an optimistic update takes one request, and one run of the live query", () =>
  Effect.gen(function* () {
    /** The name of each RPC that the page has called. */
    const requests: Array<string> = []
    class RecordingWebSocket extends WebSocket {
      override send(frame: string) {
        const { tag } = JSON.parse(frame) as { readonly tag?: string }
        if (tag !== undefined) requests.push(tag)
        super.send(frame)
      }
    }
    vi.stubGlobal("WebSocket", RecordingWebSocket)

    // Open a page with a live query, and start counting when that has its first answer.
    const { address } = Context.get(yield* Layer.build(Server), HttpServer.HttpServer)
    const counter = MachineAtoms.make(contract, { urls: [`${HttpServer.formatAddress(address)}/counter`] })
    const registry = Context.get(yield* Layer.build(AtomRegistry.layer), AtomRegistry.AtomRegistry)
    const total = counter.live("Total", {})
    registry.mount(total)
    yield* AtomRegistry.getResult(registry, total)
    requests.length = 0
    queryRuns.length = 0

    // When a command resolves, the atom has the server's answer. With an optimistic one, it would be
    // `waiting`.
    const add = registry.get(counter.command("Add", (_, update) => update("Total", {}, (shown) => shown + 1)))
    for (const expected of [1, 2, 3]) {
      assert.deepEqual(yield* Effect.promise(() => add({})), Exit.void)
      assert.equal(AsyncResult.getOrThrow(registry.get(total)), expected)
      assert.isFalse(registry.get(total).waiting)
    }
    assert.deepEqual(requests, ["Add", "Add", "Add"])
    assert.deepEqual(queryRuns, [1, 2, 3])
  })
)
