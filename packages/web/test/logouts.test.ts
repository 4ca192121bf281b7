/**
 * Tests that sockets and event streams end with their login, and survive a `caller` that fails for a while
 * (`LoginWatch`). Real pages talk to the real routes over simulated sockets, on virtual time.
 */
import { Caller, StateMachine } from "@effect-raft/core"
import { fromReason, NoLeader } from "@effect-raft/core/RaftError"
import { makeRng } from "@effect-raft/testing/internal/Rng"
import { assert, expect, it } from "@effect/vitest"
import { Cause, Clock, Context, Effect, FiberSet, Layer, Logger, Schema, type Scope, Stream } from "effect"
import { HttpRouter, HttpServer, HttpServerRequest } from "effect/http"
import { AsyncResult, AtomRegistry } from "effect/reactivity"
import * as PageSocket from "../../../tests/support/PageSocket.ts"
import { scaled } from "../../../tools/vitest/Scale.ts"
import type { ApiError } from "../src/ApiError.ts"
import * as Errors from "../src/internal/Errors.ts"
import * as Rpcs from "../src/internal/Rpcs.ts"
import * as MachineAtoms from "../src/MachineAtoms.ts"
import * as MachineWeb from "../src/MachineWeb.ts"
import * as Links from "./support/simulation/Links.ts"
import { toUpgradeRequest } from "./support/simulation/Servers.ts"
import * as VirtualBrowser from "./support/simulation/VirtualBrowser.ts"

const Texts = Schema.Array(Schema.String)
const contract = {
  commands: { Add: { payload: { text: Schema.String } } },
  queries: { All: { success: Texts } }
}

/** Its rules know nothing of sessions, so only `caller` can notice a logout. */
class Board extends StateMachine.Service<Board>()("test/Board", {
  state: Texts,
  initial: [],
  commands: {
    Add: {
      ...contract.commands.Add,
      allow: (_texts, _payload, { id }) => id !== null,
      apply: (texts, { text }) => ({ state: [...texts, text] })
    }
  },
  queries: {
    All: { ...contract.queries.All, allow: (_texts, _payload, { id }) => id !== null, read: (texts) => texts }
  }
}) {}

type Lookup = ReturnType<MachineWeb.Options["caller"]>

const start = Effect.gen(function* () {
  const rng = makeRng("logouts")
  yield* VirtualBrowser.install(rng)
  const makeLink = yield* Links.makeLinks(rng)
  const services = yield* Layer.build(Board.layerMemory)
  const board = Context.get(services, Board)

  /** The application's sessions. A request names its token in the URL. */
  const store = {
    usersByToken: new Map([["first", "ann"]]),
    /** While this is set, it replaces each lookup. */
    outage: undefined as Lookup | undefined,
    lookupTimes: [] as Array<number>
  }
  const caller: MachineWeb.Options["caller"] = ({ url }) =>
    Effect.flatMap(Clock.currentTimeMillis, (nowMillis) => {
      store.lookupTimes.push(nowMillis)
      return store.outage ?? Effect.succeed(Caller.web(store.usersByToken.get(url.split("=")[1]!) ?? null))
    })
  const handle = yield* HttpRouter.toHttpEffect(
    Layer.provide(MachineWeb.layer("board", contract, Board, { caller }), [
      Layer.succeedContext(services),
      HttpServer.layerServices
    ])
  )
  const respondTo = (request: HttpServerRequest.HttpServerRequest) =>
    Effect.provideService(handle, HttpServerRequest.HttpServerRequest, request)
  const runFork = yield* FiberSet.makeRuntime()

  /** Returns the client's end of a new socket. */
  const connect = (token: string) => {
    const { page, server } = Links.makeSocketPair(makeLink)
    const serve = Effect.scoped(respondTo(toUpgradeRequest(`ws://web/board?token=${token}`, server)))
    const close = Effect.sync(() => server.close())
    runFork(Effect.ensuring(serve, close))
    return page
  }

  /** A client that follows `All`, and keeps its socket whatever the server replies. */
  const openSocket = (token: string) => {
    const socket = connect(token)
    const client = { socket, received: "" }
    socket.addEventListener("open", () => {
      socket.send(PageSocket.openStates)
      socket.send(PageSocket.toQuery(0, "All"))
    })
    socket.addEventListener("message", (event) => {
      client.received += (event as MessageEvent<string>).data
      socket.send(PageSocket.acknowledgeStates)
    })
    return client
  }

  const openEventStream = Effect.fnUntraced(function* (token: string) {
    const request = new Request(`http://web/board/All/changes?token=${token}`)
    const { body } = yield* respondTo(HttpServerRequest.fromWeb(request))
    assert(body._tag === "Stream")
    const client = { received: "", hasEnded: false }
    const receive = (text: string) =>
      Effect.sync(() => {
        client.received += text
      })
    const markEnded = Effect.sync(() => {
      client.hasEnded = true
    })
    yield* Effect.forkScoped(
      Effect.andThen(Stream.runForEach(Stream.decodeText(body.stream), receive), markEnded)
    )
    return client
  })

  /** A real page that follows `All`. `shown` gets each answer, and the status of each error. */
  const openPage = Effect.gen(function* () {
    const cookie = { token: "first" }
    yield* VirtualBrowser.override(globalThis, {
      WebSocket: function open() {
        return connect(cookie.token)
      }
    })
    const atoms = MachineAtoms.make(contract, { urls: ["ws://web/board"] })
    const registry = AtomRegistry.make()
    yield* Effect.addFinalizer(() => Effect.sync(() => registry.dispose()))
    const shown: Array<ReadonlyArray<string> | number> = []
    registry.subscribe(
      atoms.live("All", {}),
      (result) => {
        if (AsyncResult.isSuccess(result)) shown.push(result.value)
        if (AsyncResult.isFailure(result)) shown.push((Cause.squash(result.cause) as ApiError).status)
      },
      { immediate: true }
    )
    registry.mount(atoms.command("Add"))
    const click = (text: string) => void registry.get(atoms.command("Add"))({ text })
    yield* Effect.sleep("1 second")
    return { click, cookie, shown }
  })

  const write = (text: string) => Caller.asServer(board.Add({ text }))
  return { openEventStream, openPage, openSocket, read: Caller.asServer(board.All()), store, write }
})

const run = (test: (server: Effect.Success<typeof start>) => Effect.Effect<void, unknown, Scope.Scope>) =>
  VirtualBrowser.run("logouts", () =>
    Effect.flatMap(start, test).pipe(Effect.scoped, Effect.provide(Logger.layer([])))
  )

const logouts: Record<string, Lookup> = {
  nobody: Effect.succeed(Caller.web(null)),
  "another user": Effect.succeed(Caller.web("bob")),
  "a 401": Effect.fail(Errors.make(401)),
  "a 403": Effect.fail(Errors.make(403))
}

it.each(Object.keys(logouts))(
  "once `caller` returns %s, an idle socket and an event stream end within ten seconds",
  (result) =>
    run(
      Effect.fnUntraced(function* ({ openEventStream, openSocket, store }) {
        const { socket } = openSocket("first")
        const stream = yield* openEventStream("first")
        yield* Effect.sleep("1 minute")
        expect([socket.readyState, stream.hasEnded]).toEqual([WebSocket.OPEN, false])

        store.outage = logouts[result]
        yield* Effect.sleep("10 seconds")
        expect([socket.readyState, stream.hasEnded]).toEqual([WebSocket.CLOSED, true])
        expect(stream.received).toContain("Subscribe again")
      })
    )
)

const outages: Record<string, Lookup> = {
  throws: Effect.die(new Error("the provider is down")),
  "fails with a RaftError": Effect.fail(fromReason(new NoLeader({ waitedMillis: 0 }))),
  "fails with 429": Effect.fail(Errors.make(429)),
  hangs: Effect.never
}

it.each(Object.keys(outages))("when `caller` %s for ten seconds, nothing more is read or written", (how) =>
  run(
    Effect.fnUntraced(function* ({ openEventStream, openSocket, read, store, write }) {
      const client = openSocket("first")
      const stream = yield* openEventStream("first")
      yield* Effect.sleep("1 second")
      store.outage = outages[how]
      yield* Effect.sleep("10 seconds")

      yield* write("secret")
      const send = (id: number, tag: string, payload: object) =>
        client.socket.send(JSON.stringify({ _tag: "Request", id, tag, payload }))
      send(1, "Add", { input: { text: "stolen" }, key: "key" })
      send(2, Rpcs.toOnce("All"), { input: {} })
      yield* Effect.sleep("10 seconds")
      expect(yield* read).toEqual(["secret"])
      expect(client.received + stream.received).not.toContain("secret")
      // The command, the query and the stream of states have each failed.
      expect(client.received.match(/"status":503/g)).toHaveLength(3)
      expect(stream.received).toContain('"status":503')
    })
  )
)

// A lease lasts ten seconds, and a call waits five more. So only the longer outage makes calls fail.
it.each(Object.keys(outages).flatMap((how) => [12, 40].map((seconds) => ({ how, seconds }))))(
  "when `caller` $how for $seconds seconds, a page loses no click and shows no error",
  ({ how, seconds }) =>
    run(
      Effect.fnUntraced(function* ({ openPage, read, store }) {
        const { click, shown } = yield* openPage
        const texts = Array.from({ length: seconds }, (_, second) => `click ${second}`)
        store.outage = outages[how]
        for (const text of texts) {
          click(text)
          yield* Effect.sleep("1 second")
        }
        store.outage = undefined
        yield* Effect.sleep("20 seconds")
        expect(yield* read).toEqual(texts)
        expect(shown.at(-1)).toEqual(texts)
        expect(shown.filter((item) => typeof item === "number")).toEqual([])
      })
    )
)

it("a page whose token is replaced loses no click, and one that is logged out shows 401", () =>
  run(
    Effect.fnUntraced(function* ({ openPage, read, store }) {
      const { click, cookie, shown } = yield* openPage
      store.usersByToken = new Map([["second", "ann"]])
      cookie.token = "second"
      // The clicks are so frequent that some are in flight when the first socket ends.
      const texts = Array.from({ length: 200 }, (_, index) => `${index}`)
      for (const text of texts) {
        click(text)
        yield* Effect.sleep("50 millis")
      }
      yield* Effect.sleep("5 seconds")
      expect(yield* read).toEqual(texts)
      expect(shown).not.toContain(401)

      store.usersByToken.clear()
      yield* Effect.sleep("10 seconds")
      expect(shown.at(-1)).toBe(401)
    })
  ))

it("the login of a visitor's socket is not checked again", () =>
  run(
    Effect.fnUntraced(function* ({ openSocket, store }) {
      openSocket("none")
      yield* Effect.sleep("1 minute")
      expect(store.lookupTimes).toHaveLength(1)
    })
  ))

it("the checks of pages that connected together are spread evenly, and a write after a pause adds none", () =>
  run(
    Effect.fnUntraced(function* ({ openSocket, store, write }) {
      const pageCount = scaled(5000)
      const clients = Array.from({ length: pageCount }, (_, index) => {
        store.usersByToken.set(`${index}`, `user ${index}`)
        return openSocket(`${index}`)
      })
      yield* Effect.sleep("12 seconds")

      // Count the lookups for one period of 8 seconds, with a write in its middle.
      store.lookupTimes = []
      yield* Effect.sleep("4 seconds")
      yield* write("news")
      yield* Effect.sleep("500 millis")
      expect(clients.filter(({ received }) => received.includes("news"))).toHaveLength(pageCount)
      yield* Effect.sleep("3500 millis")

      expect(Math.abs(store.lookupTimes.length - pageCount)).toBeLessThanOrEqual(2)
      const byTenthOfSecond = Map.groupBy(store.lookupTimes, (millis) => Math.floor(millis / 100))
      const most = Math.max(...Array.from(byTenthOfSecond.values(), ({ length }) => length))
      expect(most).toBeLessThanOrEqual(Math.ceil(pageCount / 80) + 2)
    })
  ))
