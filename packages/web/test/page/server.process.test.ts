import { Caller, StateMachine } from "@effect-raft/core"
import { assert, it } from "@effect/vitest"
import { Context, Effect, Exit, Layer, Schema } from "effect"
import { HttpRouter, HttpServer } from "effect/http"
import { AsyncResult, AtomRegistry } from "effect/reactivity"
import { afterEach, vi } from "vitest"
import * as MachineAtoms from "../../src/MachineAtoms.ts"
import * as MachineWeb from "../../src/MachineWeb.ts"
import * as WebServer from "../../src/WebServer.ts"

const state = Schema.Array(Schema.String)
const id = Schema.Finite.pipe(Schema.withConstructorDefault(Effect.sync(Math.random)))
const contract = {
  commands: { Add: { payload: { title: Schema.String, id } } },
  queries: { Cards: { success: state } }
}
const Cards = StateMachine.implement(
  contract,
  {
    Add: {
      allow: (_, { title }) => title !== "denied",
      apply: (all, { title }) => ({ state: [...all, title] })
    },
    Cards: { allow: () => true, read: (all) => all }
  },
  { state }
)
class Board extends StateMachine.Service<Board>()("Board", { state, initial: [], ...Cards }) {}

const serve = (caller: MachineWeb.Options["caller"]) =>
  HttpRouter.serve(MachineWeb.layer("board", contract, Board, { caller }), {
    disableLogger: true,
    disableListenLog: true
  }).pipe(Layer.provideMerge(WebServer.layer({ port: 0, drainDelay: 0 })), Layer.provide(Board.layerMemory))
const Server = serve(() => Effect.succeed(Caller.web(null)))

afterEach(() => vi.unstubAllGlobals())

it.live("a page of another release loses every other reply, and none is doubled or flickers", () =>
  Effect.gen(function* () {
    let replies = 0
    class LossyWebSocket extends WebSocket {
      constructor(url: string) {
        super(url)
        let ownReplies = 0
        this.addEventListener("message", (event) => {
          // The first reply on a socket is its caller.
          if (!String(event.data).includes('"Success"') || ++ownReplies === 1 || ++replies % 2 === 0) return
          event.stopImmediatePropagation()
          this.close()
        })
      }
    }
    vi.stubGlobal("WebSocket", LossyWebSocket)
    const { address } = Context.get(yield* Layer.build(Server), HttpServer.HttpServer)
    const board = MachineAtoms.make(
      { ...contract, commands: { ...contract.commands, Removed: {} } },
      { urls: [`${HttpServer.formatAddress(address)}/board`] }
    )
    const registry = Context.get(yield* Layer.build(AtomRegistry.layer), AtomRegistry.AtomRegistry)
    const cards = board.live("Cards", {})
    const shown: Array<string> = []
    registry.subscribe(cards, (result) => shown.push(AsyncResult.getOrElse(result, () => []).join("")))
    yield* AtomRegistry.getResult(registry, cards)
    // That has resumed this fiber within the batch of the first state, which would also swallow the next
    // changes.
    yield* Effect.yieldNow

    const add = registry.get(
      board.command("Add", ({ title }, update) => update("Cards", {}, (all) => [...all, title]))
    )
    const exits = yield* Effect.promise(() => Promise.all(["a", "b", "c"].map((title) => add({ title }))))
    assert.deepEqual(exits, [Exit.void, Exit.void, Exit.void])
    assert.isAtLeast(replies, 6)
    assert.deepEqual(
      shown.filter((text, at) => text !== shown[at - 1]),
      ["", "a", "ab", "abc"]
    )

    const removed = yield* Effect.promise(() => registry.get(board.command("Removed"))({}))
    assert.include(yield* Effect.flip(removed), { status: 400, outcome: "none" })
    const denied = yield* Effect.promise(() => add({ title: "denied" }))
    assert.oneOf((yield* Effect.flip(denied)).status, [401, 403])
  })
)

it.live("a large answer reaches the page unchanged, wherever its fragments end", () =>
  Effect.gen(function* () {
    const { address } = Context.get(yield* Layer.build(Server), HttpServer.HttpServer)
    const board = MachineAtoms.make(contract, { urls: [`${HttpServer.formatAddress(address)}/board`] })
    const registry = Context.get(yield* Layer.build(AtomRegistry.layer), AtomRegistry.AtomRegistry)
    const title = "+😀".repeat(50_000)
    assert.deepEqual(yield* Effect.promise(() => registry.get(board.command("Add"))({ title })), Exit.void)
    const [received] = yield* AtomRegistry.getResult(registry, board.live("Cards", {}))
    assert.isTrue(received === title)
  })
)

it.live("a page's token reaches the option caller as a header, and is not in the URL", () =>
  Effect.gen(function* () {
    const seen: Array<string> = []
    const caller: MachineWeb.Options["caller"] = ({ headers, url }) => {
      seen.push(`${url} ${headers["authorization"]}`)
      return Effect.succeed(Caller.web("ann"))
    }
    const { address } = Context.get(yield* Layer.build(serve(caller)), HttpServer.HttpServer)
    const board = MachineAtoms.make(contract, {
      urls: [`${HttpServer.formatAddress(address)}/board`],
      token: () => "a, b/(c)="
    })
    const registry = Context.get(yield* Layer.build(AtomRegistry.layer), AtomRegistry.AtomRegistry)
    assert.deepEqual(yield* AtomRegistry.getResult(registry, board.once("Cards", {})), [])
    assert.deepEqual(seen, ["/board Bearer a, b/(c)="])
  })
)
