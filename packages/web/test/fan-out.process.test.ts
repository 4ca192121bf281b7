/**
 * Tests what many subscribers to one live query cost. They must share the encoding of each answer. They must
 * also work in _time slices_: after about a millisecond, other fibers get their turn, so that the heartbeats
 * of a node in the same process are not delayed.
 *
 * The node, its files and the connections are real. To make the subscribers slow enough, the tests give each
 * a _step_ to take, which moves the clock on by a millisecond, and count how many steps are taken without a
 * pause.
 */
import * as Caller from "@effect-raft/core/Caller"
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { describe, expect, it } from "@effect/vitest"
import { Clock, Context, Effect, Fiber, Layer, Queue, Schema, Stream } from "effect"
import { HttpRouter, HttpServer } from "effect/http"
import { get } from "node:http"
import { connect, type Socket } from "node:net"
import { WebSocket } from "ws"
import * as LongTimeouts from "../../../tools/vitest/LongTimeouts.ts"
import { addresses, temporaryDirectory } from "../../../tests/support/Command.ts"
import * as PageSocket from "../../../tests/support/PageSocket.ts"
import * as MachineWeb from "../src/MachineWeb.ts"
import * as WebServer from "../src/WebServer.ts"

const subscriberCount = 60

/** How often an answer was encoded or decoded. Each of these runs the filter of its Schema once. */
let codecRuns = 0
const countCodecRuns = Schema.makeFilter(() => {
  codecRuns++
  return true
})
const Total = { success: Schema.Int.check(countCodecRuns) }

/** The total starts this high so that it can be told from the ids and indexes in a message. */
const initialTotal = 700

class Counter extends StateMachine.Service<Counter>()("test/Counter", {
  state: Schema.Int,
  initial: initialTotal,
  commands: { Add: { apply: (total) => ({ state: total + 1 }) } },
  queries: { Total: { ...Total, allow: () => true, read: (total) => total } }
}) {}

/** How many steps have been taken in this file. */
let steps = 0
const step = Effect.sync(() => {
  steps++
})
/** Adds a millisecond for each step to the monotonic clock, by which time slices are measured. */
const withSteps = Effect.updateService(Clock.Clock, (clock): Clock.Clock =>
  Object.assign(Object.create(clock) as Clock.Clock, {
    monotonicTimeNanosUnsafe: () => clock.monotonicTimeNanosUnsafe() + BigInt(steps) * 1_000_000n
  })
)

/** Without time slices, all subscribers would take their step at once. With them, at most a third may. */
const maxStepsAtOnce = subscriberCount / 3

/**
 * Runs `trigger`, which makes each subscriber take one step. Returns its result, and the most steps that were
 * taken between two turns of this fiber.
 */
const measureSlices = Effect.fnUntraced(function* <A, E, R>(trigger: Effect.Effect<A, E, R>) {
  const finalSteps = steps + subscriberCount
  const fiber = yield* Effect.forkChild(trigger)
  let mostStepsAtOnce = 0
  while (steps < finalSteps) {
    const stepsBefore = steps
    yield* Effect.yieldNow
    mostStepsAtOnce = Math.max(mostStepsAtOnce, steps - stepsBefore)
  }
  return { mostStepsAtOnce, result: yield* Fiber.join(fiber) }
})

/**
 * Starts a cluster of one node, and calls `Add` once. Returns the `Counter` of the node itself, or that of a
 * remote client.
 */
const start = Effect.fnUntraced(function* (via: "node" | "client") {
  // `addresses` gives free local addresses. The second serves as the node's port for clients.
  const { n1, n2: clients } = yield* addresses
  const directory = yield* temporaryDirectory
  const node = yield* Layer.build(
    NodeRaft.layer(Counter, {
      nodeId: "n1",
      members: { n1 },
      clients,
      directory,
      config: LongTimeouts.soleConfig
    })
  )
  const context: Context.Context<Counter> =
    via === "node"
      ? node
      : yield* Layer.build(NodeRaft.layerClient(Counter, { ...LongTimeouts.client, endpoints: [clients] }))
  const counter = Context.get(context, Counter)
  yield* Caller.asServer(counter.Add())
  return counter
})

/**
 * Subscribes to `Total` over a TCP connection that is already open, and passes the text of each message to
 * `onAnswer`. Returns the function that disconnects.
 */
type Subscribe = (url: string, connection: Socket, onAnswer: (text: string) => void) => () => void

const transports: Record<string, Subscribe> = {
  sockets: (url, connection, onAnswer) => {
    const socket = new WebSocket(url, { createConnection: () => connection })
    socket.on("open", () => {
      // Like a page, open the stream on which the results of all live queries arrive, and then add the query.
      socket.send(PageSocket.openStates)
      socket.send(PageSocket.toQuery(0, "Total"))
    })
    socket.on("message", (data: Buffer) => {
      socket.send(PageSocket.acknowledgeStates)
      onAnswer(data.toString())
    })
    return () => socket.terminate()
  },
  "event streams": (url, connection, onAnswer) => {
    const request = get(`${url}/Total/changes`, { createConnection: () => connection }, (response) =>
      response.setEncoding("utf8").on("data", onAnswer)
    )
    return () => request.destroy()
  }
}

/**
 * Starts a web server for `counter`, and returns its URL. A subscriber takes one step when its request
 * begins, and another when it ends.
 */
const serve = Effect.fnUntraced(function* (counter: Counter["Service"]) {
  const routes = MachineWeb.layer("counter", { queries: { Total } }, Counter, {
    caller: () =>
      Effect.as(
        Effect.acquireRelease(step, () => step),
        Caller.web(null)
      )
  })
  const context = yield* HttpRouter.serve(routes, { disableLogger: true, disableListenLog: true }).pipe(
    Layer.provideMerge(WebServer.layer({ port: 0, drainDelay: 0 })),
    Layer.provide(Layer.succeed(Counter, counter)),
    Layer.build,
    withSteps
  )
  return `${HttpServer.formatAddress(Context.get(context, HttpServer.HttpServer).address)}/counter`
})

/**
 * Opens a TCP connection for each subscriber. In the result, `subscribeAll` subscribes on each of them, and
 * returns the functions that disconnect. `nextAnswers` waits for as many answers as there are subscribers.
 */
const connectAll = Effect.fnUntraced(function* (url: string, transport: string) {
  const answers = yield* Queue.unbounded<string>()
  const connections = Array.from({ length: subscriberCount }, () =>
    connect(Number(new URL(url).port), "127.0.0.1")
  )
  // When a later connection has got a response, the server has accepted all of these. Their requests then
  // arrive together, as those from a proxy do.
  yield* Effect.promise(async () => (await fetch(new URL("/readyz", url))).text())
  const subscribe = (connection: Socket) =>
    transports[transport]!(url, connection, (text) => Queue.offerUnsafe(answers, text))
  return {
    subscribeAll: Effect.sync(() => connections.map(subscribe)),
    nextAnswers: Effect.replicateEffect(Queue.take(answers), subscriberCount)
  }
})

describe.each(["node", "client"] as const)("60 subscribers to a live query of a %s", (via) => {
  it.live.each(Object.keys(transports))(
    "as %s, they share one encoding of an answer, and open and close in time slices",
    (transport) =>
      Effect.gen(function* () {
        const counter = yield* start(via)
        const { nextAnswers, subscribeAll } = yield* connectAll(yield* serve(counter), transport)

        const opening = yield* measureSlices(subscribeAll)
        expect(opening.mostStepsAtOnce).toBeLessThanOrEqual(maxStepsAtOnce)
        yield* nextAnswers

        // This is the second `Add`, after that of `start`.
        codecRuns = 0
        yield* Caller.asServer(counter.Add())
        for (const answer of yield* nextAnswers) expect(answer).toContain(`${initialTotal + 2}`)
        // The node encodes the answer as bytes. The web server decodes it, and encodes it as JSON.
        expect(codecRuns).toBe(3)

        const closeAll = Effect.sync(() => opening.result.forEach((disconnect) => disconnect()))
        const closing = yield* measureSlices(closeAll)
        expect(closing.mostStepsAtOnce).toBeLessThanOrEqual(maxStepsAtOnce)
      })
  )

  it.live("as Effect Streams, they get their first and later answers, and end, in time slices", () =>
    Effect.gen(function* () {
      const counter = yield* start(via)
      const subscriber = counter.Total.changes().pipe(
        Stream.runForEach(() => step),
        Effect.ensuring(step),
        Caller.asServer
      )

      const firstAnswers = yield* measureSlices(
        Effect.replicateEffect(Effect.forkScoped(subscriber), subscriberCount)
      )
      expect(firstAnswers.mostStepsAtOnce).toBeLessThanOrEqual(maxStepsAtOnce)

      const laterAnswers = yield* measureSlices(Caller.asServer(counter.Add()))
      expect(laterAnswers.mostStepsAtOnce).toBeLessThanOrEqual(maxStepsAtOnce)

      const fibers = firstAnswers.result
      const ending = yield* measureSlices(Fiber.interruptAll(fibers))
      expect(ending.mostStepsAtOnce).toBeLessThanOrEqual(maxStepsAtOnce)
    }).pipe(withSteps)
  )
})
