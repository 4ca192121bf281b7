/**
 * Tests the stream on which a web page's socket gets the results of all its live queries. Each item of that
 * stream is a _state_: the results that have changed, and in `includedKeys` the idempotency keys of the
 * socket's commands that have newly taken effect.
 *
 * `serve` starts a real web server for a state machine of notes. Its `add` stores a note over HTTP, and the
 * query `Mine` lists the user's notes. The test speaks the page's protocol (see
 * `tests/support/PageSocket.ts`): the first `subscribe` also opens the stream, and `next(id)` waits for the
 * next result of a query or request.
 */
import { describe, expect, it } from "@effect/vitest"
import { Effect } from "effect"
import * as PageSocket from "../../../tests/support/PageSocket.ts"
import * as Rpcs from "../src/internal/Rpcs.ts"
import { serve } from "./support/Served.ts"

/** The headers that log in the user Ann. */
const ann = { user: "ann" }

/** The id of a socket's first live query. */
const queryId = 0

/** The pattern for a reply that refuses a request with 400. */
const badRequest = { exit: { cause: [{ error: { _tag: "ApiError", status: 400 } }] } }

// The web server either runs in a node, or calls the cluster as a remote client.
describe.each(["node", "client"] as const)("through a %s", (via) => {
  it.effect("a socket can open a second stream only after the first has ended, and keeps its queries", () =>
    Effect.gen(function* () {
      const { add, connect } = yield* serve({ via })
      const { interrupt, next, request, startRequest, states, subscribe } = yield* connect(ann)
      expect(yield* subscribe("Mine")).toEqual({ id: queryId, value: [] })

      // Try twice, because a refusal must not free the capacity for another stream.
      const openStream = request(Rpcs.states, { after: 0, keys: ["k"] })
      for (const reply of yield* Effect.replicateEffect(openStream, 2))
        expect(reply).toMatchObject(badRequest)

      // The first stream goes on, and does not report the key that the refused ones asked for.
      yield* add("a", { ...ann, "idempotency-key": "k" })
      expect(yield* next(queryId)).toEqual({ id: queryId, value: ["a"] })
      expect(states.flatMap(({ includedKeys = [] }) => includedKeys)).toEqual([])

      // After it has ended, a new stream answers the same query. If that stream is refused, its reply wins
      // the race.
      yield* interrupt(PageSocket.statesId)
      yield* add("b", ann)
      const secondStreamId = startRequest(Rpcs.states, { after: states.at(-1)!.index })
      const result = yield* Effect.raceFirst(next(queryId), next(secondStreamId))
      expect(result).toEqual({ id: queryId, value: ["a", "b"] })
      expect(states.map(({ isFirst }) => isFirst)).toEqual([true, undefined, true])
    })
  )

  it.effect("if many equal queries have a large answer, those beyond 16 MiB of copies end with 429", () =>
    Effect.gen(function* () {
      const { add, connect } = yield* serve({ via })
      const { interrupt, next, socket, startQuery, states, subscribe } = yield* connect(ann)
      yield* subscribe("Mine")
      const copyIds = Array.from({ length: 40 }, () => startQuery("Mine"))
      yield* Effect.forEach(copyIds, next)

      // Let the answer grow to 1 MB while no stream is open. A new stream has to send all answers whole.
      yield* interrupt(PageSocket.statesId)
      yield* add("x".repeat(1_000_000), ann)
      states.length = 0
      socket.send(PageSocket.openStates)
      const lastResult = (yield* Effect.forEach([queryId, ...copyIds], next)).at(-1)

      // The server sends the answer itself, and the 16 copies that fit into the limit.
      const answers = states.flatMap(({ results }) => results.filter((result) => "value" in result))
      expect(answers).toHaveLength(1 + 16)
      expect(lastResult).toMatchObject({ error: { status: 429 }, hasEnded: true })
    })
  )

  it.effect("while one of its commands is pending, a socket still gets pongs and the changes of others", () =>
    Effect.gen(function* () {
      const { add, connect, heldBack } = yield* serve({ via })
      const { next, send, startRequest, states, subscribe } = yield* connect(ann)
      yield* subscribe("Mine")

      // A note with this text stays pending in the server until the test releases it.
      const commandId = startRequest("Add", { key: "slow", input: { text: heldBack.text } })
      yield* heldBack.arrived.await
      expect(yield* send('{"_tag":"Ping"}')).toEqual({ _tag: "Pong" })
      yield* add("other", ann)
      expect(yield* next(queryId)).toEqual({ id: queryId, value: ["other"] })

      // The command then stores the second note, and only the state with that note names its key.
      yield* heldBack.released.open
      expect(yield* next(commandId)).toMatchObject({ exit: { value: 2 } })
      expect(yield* next(queryId)).toEqual({ id: queryId, value: ["other", heldBack.text] })
      expect(states.map(({ includedKeys }) => includedKeys)).toEqual([undefined, undefined, ["slow"]])
    })
  )
})

it.effect("an invalid request for the stream or for a query gets 400, and the socket keeps working", () =>
  Effect.gen(function* () {
    const { connect } = yield* serve()
    const { request, subscribe } = yield* connect(ann)

    // The stream needs a natural number as `after`, and its `keys` must be strings.
    for (const payload of [null, {}, { after: -1 }, { after: 0.5 }, { after: "0" }, { after: 0, keys: [1] }])
      expect(yield* request(Rpcs.states, payload)).toMatchObject(badRequest)

    // A query needs an integer as `id`, and an object as `input`.
    const queryPayloads = [null, {}, { id: 0 }, { input: {} }, { id: "0", input: {} }, { id: 0.5, input: {} }]
    for (const payload of queryPayloads) expect(yield* request("Mine", payload)).toMatchObject(badRequest)
    expect(yield* subscribe("Mine", null)).toMatchObject(badRequest)

    expect(yield* subscribe("Mine")).toMatchObject({ value: [] })
  })
)

it.effect("a running stream sends only the new rows of an answer, and a new stream sends all rows", () =>
  Effect.gen(function* () {
    const { add, connect } = yield* serve()
    const { frames, interrupt, next, socket, subscribe } = yield* connect(ann)
    const noteLength = 1_000
    const notes = ["a", "b", "c"].map((letter) => letter.repeat(noteLength))
    for (const note of notes.slice(0, 2)) yield* add(note, ann)
    yield* subscribe("Mine")

    // `next` rebuilds the whole answer, so only the length of the frame shows what was sent.
    yield* add(notes[2]!, ann)
    expect(yield* next(queryId)).toEqual({ id: queryId, value: notes })
    const maxOverhead = 200
    expect(frames.at(-1)!.length).toBeLessThan(noteLength + maxOverhead)

    yield* interrupt(PageSocket.statesId)
    socket.send(PageSocket.openStates)
    expect(yield* next(queryId)).toEqual({ id: queryId, value: notes })
    expect(frames.at(-1)!.length).toBeGreaterThan(notes.length * noteLength)
  })
)
