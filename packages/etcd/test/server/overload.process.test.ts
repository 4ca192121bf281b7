/**
 * gRPC and the gateway in a saturated process. The tests move the clock of its queue, and hold back its
 * turns.
 */
import { RequestQueue } from "@effect-raft/transport-tcp/internal/requests/RequestQueue"
import { expect, it } from "@effect/vitest"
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
const filler = { start: ignore, refuse: ignore }
const account = { add: ignore, close: ignore, hasCapacity: () => true, awaitCapacity: Effect.void }

/** The sockets are real, so this waits while the virtual time stands still. */
const waitUntil = (holds: () => boolean) =>
  TestClock.withLive(Effect.repeat(Effect.sleep(2), { until: holds }))

const listen = Effect.fnUntraced(function* (accept: (socket: Net.Socket) => void) {
  const server = Net.createServer((socket) => accept(socket.on("error", ignore))).listen(0, "127.0.0.1")
  yield* Effect.addFinalizer(() => Effect.sync(() => server.close()))
  yield* Effect.promise(() => once(server, "listening"))
  return `http://127.0.0.1:${(server.address() as Net.AddressInfo).port}`
})

/** A `Put` never ends. After `saturate`, calls wait in the queue until `resume`. */
const start = Effect.gen(function* () {
  const seen = { nowMillis: 0, started: 0, interrupted: 0 }
  let held: Array<() => void> | undefined
  const queue = new RequestQueue({
    nowMillis: () => seen.nowMillis,
    afterInput: (task) => held?.push(task) ?? setImmediate(task),
    afterMillis: ignore,
    isBusy: () => false,
    onShed: ignore
  })
  const queues = { reads: queue, writes: queue }
  const put = Effect.suspend(() => {
    seen.started++
    return Effect.onInterrupt(Effect.never, () => Effect.sync(() => seen.interrupted++))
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
      const read = ({ "grpc-message": message = "", "grpc-status": code }: Http2.IncomingHttpHeaders) =>
        code !== undefined && resolve(`${String(code)} ${decodeURI(String(message))}`.trim())
      stream.on("response", read).on("trailers", read)
    })
    stream.resume().end(frame([new Uint8Array()]))
    return {
      cancel: () => stream.close(Http2.constants.NGHTTP2_CANCEL),
      status: Effect.promise(() => status)
    }
  }
  const post = (path: string, signal?: AbortSignal) =>
    fetch(url + path, { method: "POST", body: "{}", signal: signal ?? null }).then(
      async (response) => `${response.status} ${await response.text()}`,
      () => "hung up"
    )
  const saturate = () => {
    held = []
    queue.add(filler)
  }
  const fill = () => {
    while (queue.add(filler) !== undefined);
  }
  const resume = (afterMillis: number) => {
    seen.nowMillis += afterMillis
    for (const task of held!) setImmediate(task)
    held = undefined
  }
  return { seen, call, post, saturate, fill, resume }
})

it.effect("a caller that cancels, passes its deadline or hangs up interrupts its call", () =>
  Effect.gen(function* () {
    const { call, post, seen } = yield* start
    const hangUp = new AbortController()
    const [canceled, late] = [call("Put"), call("Put", { "grpc-timeout": "1S" })]
    void post("/v3/kv/put", hangUp.signal)
    yield* waitUntil(() => seen.started === 3)
    canceled.cancel()
    hangUp.abort()
    yield* waitUntil(() => seen.interrupted === 2)
    yield* TestClock.adjust("1 second")
    expect([yield* late.status, seen.interrupted]).toEqual(["4 context deadline exceeded", 3])
  })
)

it.effect(
  "a call that is canceled or passes its deadline while it waits never starts, and the wait counts for the others",
  () =>
    Effect.gen(function* () {
      const { call, resume, saturate, seen } = yield* start
      saturate()
      const [canceled, late] = [call("Put"), call("Put", { "grpc-timeout": "1S" })]
      const patient = call("Put", { "grpc-timeout": "3S" })
      yield* call("Status").status
      canceled.cancel()
      yield* call("Status").status
      resume(2000)
      expect(yield* late.status).toBe("4 context deadline exceeded")
      yield* waitUntil(() => seen.started > 0)
      yield* TestClock.adjust("1 second")
      expect([yield* patient.status, seen.started]).toEqual(["4 context deadline exceeded", 1])
    })
)

it.effect(
  "an overdue call gets etcd's refusal, and probes, operators and renewals of leases do not wait",
  () =>
    Effect.gen(function* () {
      const { call, post, resume, saturate } = yield* start
      saturate()
      const range = call("Range")
      for (const name of ["Check", "Status", "MemberList", "LeaseKeepAlive"] as const)
        expect(yield* call(name).status).toBe("0")
      for (const path of ["/metrics", "/v3/lease/keepalive"])
        expect(yield* Effect.promise(() => post(path))).toMatch(/^200/)
      resume(10_000)
      expect(yield* range.status).toBe("8 etcdserver: too many requests")
    })
)

it.effect("the gateway's calls wait in the same queue, and get etcd's refusal when that is full", () =>
  Effect.gen(function* () {
    const { fill, post, saturate } = yield* start
    saturate()
    fill()
    expect(yield* Effect.promise(() => post("/v3/kv/range"))).toMatch(/^429 .*too many requests","code":8/)
  })
)
