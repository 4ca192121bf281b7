/** The stream in which a socket gets the results of all its live queries. */
import { describe, expect, it } from "@effect/vitest"
import { Effect } from "effect"
import * as PageSocket from "../../../tests/support/PageSocket.ts"
import * as Rpcs from "../src/internal/Rpcs.ts"
import { serve } from "./support/Served.ts"

const ann = { user: "ann" }
const failure = (status: number) => ({ exit: { cause: [{ error: { _tag: "ApiError", status } }] } })

describe.each(["node", "client"] as const)("through a %s", (via) => {
  it.effect("a second stream is refused, but follows an ended one, and has the socket's queries", () =>
    Effect.gen(function* () {
      const { add, connect } = yield* serve({ via })
      const { interrupt, next, request, startRequest, states, subscribe } = yield* connect(ann)
      expect(yield* subscribe("Mine")).toEqual({ id: 0, value: [] })
      // A refusal neither ends the first stream nor frees capacity for a third.
      for (const refusal of yield* Effect.replicateEffect(request(Rpcs.states, { after: 0, keys: ["k"] }), 2))
        expect(refusal).toMatchObject(failure(400))
      yield* add("a", { ...ann, "idempotency-key": "k" })
      expect(yield* next(0)).toEqual({ id: 0, value: ["a"] })
      expect(states.flatMap(({ includedKeys = [] }) => includedKeys)).toEqual([])

      yield* interrupt(PageSocket.statesId)
      yield* add("b", ann)
      const second = startRequest(Rpcs.states, { after: states.at(-1)!.index })
      expect(yield* Effect.raceFirst(next(0), next(second))).toEqual({ id: 0, value: ["a", "b"] })
      expect(states.map(({ isFirst }) => isFirst)).toEqual([true, undefined, true])
    })
  )

  it.effect("repeating a query with a large answer does not multiply the size of a state without bound", () =>
    Effect.gen(function* () {
      const { add, connect } = yield* serve({ via })
      const { interrupt, next, socket, startQuery, states, subscribe } = yield* connect(ann)
      yield* subscribe("Mine")
      const ids = Array.from({ length: 40 }, () => startQuery("Mine"))
      yield* Effect.forEach(ids, next)
      // The first state of a new stream has all answers.
      yield* interrupt(PageSocket.statesId)
      yield* add("x".repeat(1_000_000), ann)
      states.length = 0
      socket.send(PageSocket.openStates)
      const last = (yield* Effect.forEach([0, ...ids], next)).at(-1)
      // One answer, and 16 MiB of copies.
      expect(states.flatMap(({ results }) => results.filter((result) => "value" in result))).toHaveLength(17)
      expect(last).toMatchObject({ error: { status: 429 }, hasEnded: true })
    })
  )

  it.effect("while a command of a socket is pending, it gets pongs and the changes of others", () =>
    Effect.gen(function* () {
      const { add, connect, heldBack } = yield* serve({ via })
      const { next, send, startRequest, states, subscribe } = yield* connect(ann)
      yield* subscribe("Mine")
      const command = startRequest("Add", { key: "slow", input: { text: heldBack.text } })
      yield* heldBack.arrived.await
      expect(yield* send('{"_tag":"Ping"}')).toEqual({ _tag: "Pong" })
      yield* add("other", ann)
      expect(yield* next(0)).toEqual({ id: 0, value: ["other"] })

      yield* heldBack.released.open
      expect(yield* next(command)).toMatchObject({ exit: { value: 2 } })
      expect(yield* next(0)).toEqual({ id: 0, value: ["other", heldBack.text] })
      expect(states.map(({ includedKeys }) => includedKeys)).toEqual([undefined, undefined, ["slow"]])
    })
  )
})

it.effect("an invalid payload of a query or of the stream is a 400, and the socket serves on", () =>
  Effect.gen(function* () {
    const { request, subscribe } = yield* (yield* serve()).connect(ann)
    for (const payload of [null, {}, { after: -1 }, { after: 0.5 }, { after: "0" }, { after: 0, keys: [1] }])
      expect(yield* request(Rpcs.states, payload)).toMatchObject(failure(400))
    for (const payload of [
      null,
      {},
      { id: 0 },
      { input: {} },
      { id: "0", input: {} },
      { id: 0.5, input: {} }
    ])
      expect(yield* request("Mine", payload)).toMatchObject(failure(400))
    expect(yield* subscribe("Mine", null)).toMatchObject(failure(400))
    expect(yield* subscribe("Mine")).toMatchObject({ value: [] })
  })
)

it.effect("a socket gets only the new rows of an answer, but all of them in a new stream", () =>
  Effect.gen(function* () {
    const { add, connect } = yield* serve()
    const { frames, interrupt, next, socket, subscribe } = yield* connect(ann)
    const notes = ["a", "b", "c"].map((letter) => letter.repeat(1_000))
    for (const note of notes.slice(0, 2)) yield* add(note, ann)
    yield* subscribe("Mine")
    yield* add(notes[2]!, ann)
    expect(yield* next(0)).toEqual({ id: 0, value: notes })
    expect(frames.at(-1)!.length).toBeLessThan(1_200)
    yield* interrupt(PageSocket.statesId)
    socket.send(PageSocket.openStates)
    expect(yield* next(0)).toEqual({ id: 0, value: notes })
    expect(frames.at(-1)!.length).toBeGreaterThan(3_000)
  })
)
