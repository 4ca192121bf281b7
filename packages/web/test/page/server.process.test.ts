/**
 * Tests the client of a web page (`MachineAtoms`) against a real server (`MachineWeb`), over a real
 * WebSocket. The state machine is a list of cards, in memory.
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

const state = Schema.Array(Schema.String)
/** A field with a random default. If that differed between attempts, a retry would not match its command. */
const id = Schema.Finite.pipe(Schema.withConstructorDefault(Effect.sync(Math.random)))
const contract = {
  commands: { Add: { payload: { title: Schema.String, id } } },
  queries: { Cards: { success: state } }
}
/** The contract of a page from another release, which has a command that the server lacks. */
const olderContract = { ...contract, commands: { ...contract.commands, Removed: {} } }

const methods = StateMachine.implement(
  contract,
  {
    Add: {
      allow: (_, { title }) => title !== "denied",
      apply: (cards, { title }) => ({ state: [...cards, title] })
    },
    Cards: { allow: () => true, read: (cards) => cards }
  },
  { state }
)
class Board extends StateMachine.Service<Board>()("Board", { state, initial: [], ...methods }) {}

const anonymous: MachineWeb.Options["caller"] = () => Effect.succeed(Caller.web(null))

/**
 * Starts a server that identifies its users with `caller`. Returns its URL, and the atom registry for a page.
 */
const start = Effect.fnUntraced(function* (caller: MachineWeb.Options["caller"] = anonymous) {
  const Server = HttpRouter.serve(MachineWeb.layer("board", contract, Board, { caller }), {
    disableLogger: true,
    disableListenLog: true
  }).pipe(Layer.provideMerge(WebServer.layer({ port: 0, drainDelay: 0 })), Layer.provide(Board.layerMemory))
  const { address } = Context.get(yield* Layer.build(Server), HttpServer.HttpServer)
  const registry = Context.get(yield* Layer.build(AtomRegistry.layer), AtomRegistry.AtomRegistry)
  return { url: `${HttpServer.formatAddress(address)}/board`, registry }
})

/**
 * Replaces the global `WebSocket` with one that loses the first, third, fifth, … successful reply to a
 * command, and closes each time. `counts.replies` counts those replies on all sockets, whether lost or not.
 */
const loseEveryOtherReply = () => {
  const counts = { replies: 0 }
  class LossyWebSocket extends WebSocket {
    constructor(url: string) {
      super(url)
      let hasGreeted = false
      this.addEventListener("message", (event) => {
        if (!String(event.data).includes('"Success"')) return
        // The first reply on a socket is not for a command. It tells the page who is logged in.
        if (!hasGreeted) {
          hasGreeted = true
          return
        }
        counts.replies++
        if (counts.replies % 2 === 0) return
        event.stopImmediatePropagation()
        this.close()
      })
    }
  }
  vi.stubGlobal("WebSocket", LossyWebSocket)
  return counts
}

afterEach(() => vi.unstubAllGlobals())

it.live("if every other reply is lost, each command runs once, and its card never flickers", () =>
  Effect.gen(function* () {
    const counts = loseEveryOtherReply()
    const { registry, url } = yield* start()
    const board = MachineAtoms.make(olderContract, { urls: [url] })
    const cards = board.live("Cards", {})
    const shown: Array<string> = []
    registry.subscribe(cards, (result) => shown.push(AsyncResult.getOrElse(result, () => []).join("")))
    yield* AtomRegistry.getResult(registry, cards)
    // `getResult` has resumed this fiber inside the `Atom.batch` of the first answer. Leave that batch, or
    // the listener would not see the next changes one by one.
    yield* Effect.yieldNow

    const add = registry.get(
      board.command("Add", ({ title }, update) => update("Cards", {}, (all) => [...all, title]))
    )
    const exits = yield* Effect.promise(() => Promise.all(["a", "b", "c"].map((title) => add({ title }))))
    assert.deepEqual(exits, [Exit.void, Exit.void, Exit.void])
    // For each of the three replies that got through, one was lost.
    assert.isAtLeast(counts.replies, 6)
    const changes = shown.filter((text, index) => text !== shown[index - 1])
    assert.deepEqual(changes, ["", "a", "ab", "abc"])
  })
)

it.live("a command that the server lacks gets 400, and a later one that `allow` refuses gets a denial", () =>
  Effect.gen(function* () {
    const { registry, url } = yield* start()
    const board = MachineAtoms.make(olderContract, { urls: [url] })
    const removed = yield* Effect.promise(() => registry.get(board.command("Removed"))({}))
    assert.include(yield* Effect.flip(removed), { status: 400, outcome: "none" })
    const denied = yield* Effect.promise(() => registry.get(board.command("Add"))({ title: "denied" }))
    assert.oneOf((yield* Effect.flip(denied)).status, [401, 403])
  })
)

it.live("a large answer, which the server splits into fragments, reaches the page unchanged", () =>
  Effect.gen(function* () {
    const { registry, url } = yield* start()
    const board = MachineAtoms.make(contract, { urls: [url] })
    // "+" is also the marker with which a fragment begins, and the emoji is a surrogate pair, which must not
    // be split.
    const title = "+😀".repeat(50_000)
    assert.deepEqual(yield* Effect.promise(() => registry.get(board.command("Add"))({ title })), Exit.void)
    const [received] = yield* AtomRegistry.getResult(registry, board.live("Cards", {}))
    // `assert.equal` would print both long texts if it failed.
    assert.isTrue(received === title)
  })
)

it.live(
  "the server's `caller` function gets a page's token in the Authorization header, and not in the URL",
  () =>
    Effect.gen(function* () {
      const requests: Array<string> = []
      const { registry, url } = yield* start((request) => {
        requests.push(`${request.url} ${request.headers["authorization"]}`)
        return Effect.succeed(Caller.web("ann"))
      })
      // The page sends its token as the name of a WebSocket subprotocol, in which these characters are not
      // allowed.
      const token = "a, b/(c)="
      const board = MachineAtoms.make(contract, { urls: [url], token: () => token })
      assert.deepEqual(yield* AtomRegistry.getResult(registry, board.once("Cards", {})), [])
      assert.deepEqual(requests, [`/board Bearer ${token}`])
    })
)
