/**
 * How the etcd server treats calls while its process is short of CPU time, and calls whose client gives up.
 *
 * The gRPC server, the _gateway_ (etcd's JSON API over HTTP/1) and their sockets are real. There is no node,
 * and the handlers are fakes. In an overloaded process, calls wait in a `RequestQueue` before they start. The
 * tests simulate that by not letting the queue run.
 *
 * There are two clocks. The queue measures waiting times on a clock that only `resume` moves. The deadline of
 * a call that has started runs on the `TestClock`.
 */
import { RequestQueue } from "@effect-raft/transport-tcp/internal/requests/RequestQueue"
import { expect, it } from "@effect/vitest"
import { status as GrpcStatus } from "@grpc/grpc-js"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Record from "effect/Record"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { once } from "node:events"
import * as Http2 from "node:http2"
import * as Net from "node:net"
import * as Methods from "../../src/internal/protocol/Methods.ts"
import * as Gateway from "../../src/internal/server/Gateway.ts"
import * as Grpc from "../../src/internal/server/Grpc.ts"
import { frame } from "../../src/internal/server/GrpcMessages.ts"
import type { Route, Routes } from "../../src/internal/server/Handlers.ts"

const ignore = () => undefined
/** A request that does nothing but take up a place in the queue. */
const filler = { start: ignore, refuse: ignore }
/** Counts the memory of a call. This fake has no limit. */
const account = { add: ignore, close: ignore, hasCapacity: () => true, awaitCapacity: Effect.void }

/** Polls in real time, because the sockets are real. The `TestClock` stands still meanwhile. */
const waitUntil = (holds: () => boolean) =>
  TestClock.withLive(Effect.repeat(Effect.sleep(2), { until: holds }))

/** Listens on a free port, and returns its URL. */
const listen = Effect.fnUntraced(function* (accept: (socket: Net.Socket) => void) {
  const server = Net.createServer((socket) => accept(socket.on("error", ignore))).listen(0, "127.0.0.1")
  yield* Effect.addFinalizer(() => Effect.sync(() => server.close()))
  yield* Effect.promise(() => once(server, "listening"))
  return `http://127.0.0.1:${(server.address() as Net.AddressInfo).port}`
})

/** A queue that a test can stop and resume. */
const makeQueue = () => {
  let nowMillis = 0
  /** The runs of the queue that are being held back. It is `undefined` while the queue may run. */
  let heldTasks: Array<() => void> | undefined
  const queue = new RequestQueue({
    nowMillis: () => nowMillis,
    afterInput: (task) => {
      if (heldTasks === undefined) setImmediate(task)
      else heldTasks.push(task)
    },
    afterMillis: ignore,
    isBusy: () => false,
    onShed: ignore
  })
  /** Stops the queue with one request in it. New calls may not overtake that one, so they wait too. */
  const saturate = () => {
    heldTasks = []
    queue.add(filler)
  }
  /** Adds requests until the queue refuses one. */
  const fill = () => {
    let isFull = false
    while (!isFull) isFull = queue.add(filler) === undefined
  }
  /** Moves the queue's clock forward, and lets the queue run again. */
  const resume = (afterMillis: number) => {
    nowMillis += afterMillis
    for (const task of heldTasks!) setImmediate(task)
    heldTasks = undefined
  }
  return { queue, saturate, fill, resume }
}

/**
 * Starts a gRPC server and a gateway that share one queue. The handler of `Put` never ends, and `puts` counts
 * its starts and interruptions. All other methods answer at once with an empty message.
 */
const start = Effect.gen(function* () {
  const { fill, queue, resume, saturate } = makeQueue()
  const queues = { reads: queue, writes: queue }
  const puts = { started: 0, interrupted: 0 }
  const put = Effect.suspend(() => {
    puts.started++
    return Effect.onInterrupt(Effect.never, () => Effect.sync(() => puts.interrupted++))
  })
  const toRoute = (name: Methods.Name): Route =>
    Methods.any(name).kind === "Unary"
      ? { unary: () => (name === "Put" ? put : Effect.succeed({})) }
      : { stream: (requests, _, send) => send(Stream.map(requests, () => ({}))) }
  const routes = Record.fromEntries(Methods.names.map((name) => [name, toRoute(name)])) as Routes
  const peer = { openAccount: () => account }
  const grpc = yield* Grpc.make(routes, queues, Latch.makeUnsafe())
  const gateway = yield* Gateway.make({
    routes,
    queues,
    version: "",
    probes: new Map(),
    metrics: Effect.succeed("")
  })
  const session = Http2.connect(yield* listen((socket) => grpc(socket, peer))).on("error", ignore)
  yield* Effect.addFinalizer(() => Effect.sync(() => session.destroy()))
  const url = yield* listen((socket) => gateway.accept(socket, peer))

  /**
   * Sends a gRPC call with an empty request. `status` waits for its end, and returns the name of the status
   * code, followed by the message if there is one.
   */
  const call = (name: Methods.Name, headers = {}) => {
    const stream = session
      .request({
        ":method": "POST",
        ":path": Methods.pathOf(name),
        "content-type": "application/grpc",
        ...headers
      })
      .on("error", ignore)
    const status = new Promise<string>((resolve) => {
      const read = ({ "grpc-message": message = "", "grpc-status": code }: Http2.IncomingHttpHeaders) => {
        if (code !== undefined) resolve(`${GrpcStatus[Number(code)]} ${decodeURI(String(message))}`.trim())
      }
      stream.on("response", read).on("trailers", read)
    })
    stream.resume().end(frame([new Uint8Array()]))
    return {
      cancel: () => stream.close(Http2.constants.NGHTTP2_CANCEL),
      status: Effect.promise(() => status)
    }
  }
  /** Sends a call to the gateway, and returns the HTTP status and the body. */
  const post = (path: string, signal?: AbortSignal) =>
    fetch(url + path, { method: "POST", body: "{}", signal: signal ?? null }).then(
      async (response) => `${response.status} ${await response.text()}`,
      () => "hung up"
    )
  return { puts, call, post, saturate, fill, resume }
})

const deadlineExceeded = "DEADLINE_EXCEEDED context deadline exceeded"

it.effect(
  "a running call is interrupted if its client cancels it or hangs up, or if its deadline passes",
  () =>
    Effect.gen(function* () {
      const { call, post, puts } = yield* start
      const hangUp = new AbortController()
      const canceled = call("Put")
      const withDeadline = call("Put", { "grpc-timeout": "1S" })
      // This call never gets a response, so it is not awaited.
      void post("/v3/kv/put", hangUp.signal)
      yield* waitUntil(() => puts.started === 3)

      canceled.cancel()
      hangUp.abort()
      yield* waitUntil(() => puts.interrupted === 2)

      yield* TestClock.adjust("1 second")
      expect(yield* withDeadline.status).toBe(deadlineExceeded)
      expect(puts.interrupted).toBe(3)
    })
)

it.effect(
  "time in the queue counts towards a deadline, and a call that expires or is canceled there never starts",
  () =>
    Effect.gen(function* () {
      const { call, puts, resume, saturate } = yield* start
      // `Status` bypasses the queue. Once it is answered, the server has seen what the client sent before it.
      const roundTrip = Effect.suspend(() => call("Status").status)

      // Three calls wait, and one of them is canceled.
      saturate()
      const canceled = call("Put")
      const oneSecondCall = call("Put", { "grpc-timeout": "1S" })
      const threeSecondCall = call("Put", { "grpc-timeout": "3S" })
      yield* roundTrip
      canceled.cancel()
      yield* roundTrip

      // After two seconds in the queue, only the last call starts. It has one second left.
      resume(2000)
      expect(yield* oneSecondCall.status).toBe(deadlineExceeded)
      yield* waitUntil(() => puts.started > 0)
      yield* TestClock.adjust("1 second")
      expect(yield* threeSecondCall.status).toBe(deadlineExceeded)
      expect(puts.started).toBe(1)
    })
)

it.effect(
  "a call is refused after ten seconds in the queue, which monitoring and lease renewals bypass",
  () =>
    Effect.gen(function* () {
      const { call, post, resume, saturate } = yield* start
      saturate()
      const range = call("Range")

      // Health checks, the calls of operators, metrics and renewals are answered although the queue stands
      // still.
      for (const name of ["Check", "Status", "MemberList", "LeaseKeepAlive"] as const)
        expect(yield* call(name).status).toBe("OK")
      for (const path of ["/metrics", "/v3/lease/keepalive"])
        expect(yield* Effect.promise(() => post(path))).toMatch(/^200/)

      resume(10_000)
      expect(yield* range.status).toBe("RESOURCE_EXHAUSTED etcdserver: too many requests")
    })
)

it.effect("a call of the gateway is refused with etcd's error if the queue is full", () =>
  Effect.gen(function* () {
    const { fill, post, saturate } = yield* start
    saturate()
    fill()
    // The code 8 is gRPC's RESOURCE_EXHAUSTED.
    expect(yield* Effect.promise(() => post("/v3/kv/range"))).toMatch(/^429 .*too many requests","code":8/)
  })
)
