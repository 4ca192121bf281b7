/** The commands and one-time queries of a socket, which a page sends without waiting for replies. */
import { describe, expect, it } from "@effect/vitest"
import { Effect } from "effect"
import { queryObjects } from "node:v8"
import * as Rpcs from "../src/internal/Rpcs.ts"
import * as SocketQueue from "../src/internal/SocketQueue.ts"
import { serve } from "./support/Served.ts"

const ann = { user: "ann" }
const failure = (status: number) => ({
  exit: { cause: [{ error: { _tag: "ApiError", status, outcome: "none" } }] }
})
const success = (value: unknown) => ({ exit: { _tag: "Success", value } })

describe.each(["node", "client"] as const)("through a %s", (via) => {
  const start = Effect.gen(function* () {
    const served = yield* serve({ via })
    const socket = yield* served.connect(ann)
    const add = (key: string, follows?: string, text: unknown = key) =>
      socket.startRequest("Add", { key, follows, input: { text } })
    return { ...served, ...socket, add, read: socket.request(Rpcs.toOnce("Mine"), { input: {} }) }
  })

  it.effect("a command waits for the one that it follows, and the states say which they include", () =>
    Effect.gen(function* () {
      const { add, heldBack, next, read, states, subscribe } = yield* start
      yield* subscribe("Mine")
      const ids = [add("a", undefined, heldBack.text), add("b", "a"), add("c", "b")]
      yield* heldBack.arrived.await
      expect(yield* read).toMatchObject(success([]))
      yield* heldBack.released.open
      expect(yield* Effect.forEach(ids, next)).toMatchObject([1, 2, 3].map(success))
      expect(yield* next(add("d", "c"))).toMatchObject(success(4))
      yield* Effect.repeat(next(0), { until: (result) => JSON.stringify(result).includes('"d"') })
      let included = 0
      for (const { includedKeys = [], results } of states)
        expect(results).toMatchObject([{ value: { length: (included += includedKeys.length) } }])
    })
  )

  it.effect("the commands behind one that has not run are skipped, until one follows none", () =>
    Effect.gen(function* () {
      const { add, next, read } = yield* start
      const ids = [add("a"), add("b", "a", 0), add("c", "b"), add("d", "c")]
      expect(yield* Effect.forEach(ids, next)).toMatchObject([
        success(1),
        failure(400),
        failure(424),
        failure(424)
      ])
      expect(yield* next(add("late", "d"))).toMatchObject(failure(424))
      expect(yield* Effect.forEach([add("c"), add("d", "c")], next)).toMatchObject([success(2), success(3)])
      expect(yield* next(add("stray", "a"))).toMatchObject(failure(424))
      expect(yield* read).toMatchObject(success(["a", "c", "d"]))
    })
  )

  it.effect(
    "a cancelled command does not run, and neither do those behind it, or a large one that would wait",
    () =>
      Effect.gen(function* () {
        const { add, heldBack, next, read, socket } = yield* start
        const [first, second, third] = [add("a", undefined, heldBack.text), add("b", "a"), add("c", "b")]
        socket.send(JSON.stringify({ _tag: "Interrupt", requestId: second }))
        expect(yield* next(third)).toMatchObject(failure(424))
        yield* heldBack.released.open
        yield* next(first)
        const [, large] = [
          add("a", undefined, heldBack.text),
          add("large", "a", "x".repeat(Rpcs.maxWaitingBytes))
        ]
        expect(yield* next(large)).toMatchObject(failure(424))
        expect(yield* read).toMatchObject(success([heldBack.text]))
      })
  )
})

it.effect("a socket's commands are limited, and counted apart from its queries", () =>
  Effect.gen(function* () {
    const { connect, heldBack } = yield* serve()
    const { next, request, startQuery, startRequest } = yield* connect(ann)
    const queries = Array.from({ length: 300 }, () => startQuery("Mine"))
    for (const id of queries) expect(yield* next(id)).toEqual({ id, value: [] })
    const add = (at: number) =>
      startRequest("Add", {
        key: `${at}`,
        ...(at > 0 && { follows: `${at - 1}` }),
        input: { text: heldBack.text }
      })
    const [first] = Array.from({ length: SocketQueue.maxCalls }, (_, at) => add(at))
    expect(yield* next(add(SocketQueue.maxCalls))).toMatchObject(failure(429))
    expect(yield* request(Rpcs.toOnce("Mine"), { input: {} })).toMatchObject(success([]))
    yield* heldBack.released.open
    expect(yield* next(first!)).toMatchObject(success(1))
  })
)

it.effect.each(["run", "are cancelled", "lose their socket"] as const)(
  "waiting commands count against their caller's bytes on all sockets, until they %s",
  (end) =>
    Effect.gen(function* () {
      const { connect, heldBack } = yield* serve({ limits: { uploadBytesPerCaller: 20_000 } })
      const [first, second, bob] = [yield* connect(ann), yield* connect(ann), yield* connect({ user: "bob" })]
      const read = ({ request }: typeof first) => request(Rpcs.toOnce("Mine"), { input: {} })
      const input = { text: "padded", padding: "x".repeat(10_000) }
      first.startRequest("Add", { key: "a", input: { text: heldBack.text } })
      yield* heldBack.arrived.await
      const add = (key: string, follows: string) => first.startRequest("Add", { key, follows, input })
      const [b, c] = [add("b", "a"), add("c", "b")]
      expect(yield* read(first)).toMatchObject(failure(429))
      expect(yield* read(second)).toMatchObject(failure(429))
      expect(yield* read(bob)).toMatchObject(success([]))

      if (end === "run") yield* heldBack.released.open
      if (end === "are cancelled") first.socket.send(JSON.stringify({ _tag: "Interrupt", requestId: b }))
      if (end === "lose their socket") {
        first.socket.close()
        // The server may notice the close later than the next request.
        yield* Effect.repeat(read(second), { until: (reply) => JSON.stringify(reply).includes("Success") })
      } else yield* first.next(c)
      expect(yield* read(second)).toMatchObject(success(expect.any(Array)))
    })
)

it.effect("waiting commands take about as much memory as their frames, whatever their JSON contains", () =>
  Effect.gen(function* () {
    const { connect, heldBack } = yield* serve()
    const { request, startRequest } = yield* connect(ann)
    const measureHeap = () => {
      // This collects the garbage first.
      queryObjects(WeakRef)
      return process.memoryUsage().heapUsed
    }
    const input = { text: heldBack.text, padding: Array.from({ length: 5000 }, () => ({})) }
    const before = measureHeap()
    startRequest("Add", { key: "0", input })
    for (let at = 1; at < SocketQueue.maxCalls; at++)
      startRequest("Add", { key: `${at}`, follows: `${at - 1}`, input })
    expect(yield* request(Rpcs.toOnce("Mine"), { input: {} })).toMatchObject(success([]))
    expect(measureHeap() - before).toBeLessThan(3 * SocketQueue.maxCalls * Rpcs.maxWaitingBytes)
  })
)
