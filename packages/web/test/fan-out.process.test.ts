/** Many subscribers share the encoding of an answer, and let other fibers run. */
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

const subscribers = 60

/** How often an answer was encoded or decoded. */
let codings = 0
const Total = { success: Schema.Int.check(Schema.makeFilter(() => ++codings > 0)) }

class Counter extends StateMachine.Service<Counter>()("test/Counter", {
  state: Schema.Int,
  initial: 700,
  commands: { Add: { apply: (total) => ({ state: total + 1 }) } },
  queries: { Total: { ...Total, allow: () => true, read: (total) => total } }
}) {}

/** Each step of a subscriber takes one millisecond of the clock that time slices use. */
let steps = 0
const step = Effect.sync(() => steps++)
const withSteps = Effect.updateService(Clock.Clock, (clock): Clock.Clock =>
  Object.assign(Object.create(clock) as Clock.Clock, {
    monotonicTimeNanosUnsafe: () => clock.monotonicTimeNanosUnsafe() + BigInt(steps) * 1_000_000n
  })
)

/** `trigger` makes each subscriber take a step. This fiber must get to run in between. */
const expectSlices = Effect.fnUntraced(function* <A, E, R>(trigger: Effect.Effect<A, E, R>) {
  const end = steps + subscribers
  const fiber = yield* Effect.forkChild(trigger)
  let longest = 0
  for (let before = steps; before < end; before = steps) {
    yield* Effect.yieldNow
    longest = Math.max(longest, steps - before)
  }
  expect(longest).toBeLessThanOrEqual(subscribers / 3)
  return yield* Fiber.join(fiber)
})

const start = Effect.fnUntraced(function* (via: string) {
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
  yield* counter.Add()
  return counter
})

/** Each subscribes, and returns the function that disconnects. */
const doors: Record<
  string,
  (url: string, connection: Socket, onAnswer: (text: string) => void) => () => void
> = {
  sockets: (url, connection, onAnswer) => {
    const socket = new WebSocket(url, { createConnection: () => connection })
    socket.on("open", () => {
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

const subscribeAll = Effect.fnUntraced(function* (counter: Counter["Service"], door: string) {
  const routes = MachineWeb.layer("counter", { queries: { Total } }, Counter, {
    // Opening and closing a request are steps.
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
  const url = `${HttpServer.formatAddress(Context.get(context, HttpServer.HttpServer).address)}/counter`
  const answers = yield* Queue.unbounded<string>()
  const connections = Array.from({ length: subscribers }, () =>
    connect(Number(new URL(url).port), "127.0.0.1")
  )
  // Once a later connection has an answer, these are accepted, and their requests arrive together as a
  // proxy's do.
  yield* Effect.promise(async () => (await fetch(new URL("/readyz", url))).text())
  const subscribe = (connection: Socket) =>
    doors[door]!(url, connection, (text) => Queue.offerUnsafe(answers, text))
  const clients = yield* expectSlices(Effect.sync(() => connections.map(subscribe)))
  const nextAnswers = Effect.replicateEffect(Queue.take(answers), subscribers)
  yield* nextAnswers
  return { nextAnswers, closeAll: Effect.sync(() => clients.forEach((close) => close())) }
})

describe.each(["node", "client"])("through a %s", (via) => {
  it.live.each(Object.keys(doors))(
    "%s share one encoding of an answer, and open and close in slices",
    (door) =>
      Effect.gen(function* () {
        const counter = yield* start(via)
        const { closeAll, nextAnswers } = yield* subscribeAll(counter, door)
        codings = 0
        yield* counter.Add()
        for (const answer of yield* nextAnswers) expect(answer).toContain("702")
        // To bytes, from bytes, and to JSON.
        expect(codings).toBe(3)
        yield* expectSlices(closeAll)
      })
  )

  it.live("streams get their first answers and their next ones in slices, and close in slices", () =>
    Effect.gen(function* () {
      const counter = yield* start(via)
      const subscriber = counter.Total.changes().pipe(
        Stream.runForEach(() => step),
        Effect.ensuring(step)
      )
      const fibers = yield* expectSlices(Effect.replicateEffect(Effect.forkScoped(subscriber), subscribers))
      yield* expectSlices(counter.Add())
      yield* expectSlices(Fiber.interruptAll(fibers))
    }).pipe(withSteps)
  )
})
