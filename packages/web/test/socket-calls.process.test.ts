/**
 * Tests how a server orders and limits the commands that a web page sends on its WebSocket.
 *
 * A page sends commands without waiting for replies. Each has an idempotency key, and may name the key of the
 * command that it _follows_. It then waits in the server until that one has run. If that one does not run,
 * the server _skips_ it. The results of a socket's live queries arrive in messages called _states_, which
 * also name the keys of the commands that have newly taken effect.
 *
 * `serve` starts a real web server for a state machine of notes, and the test speaks the page's protocol. The
 * command `Add` replies with the id of the new note, counted from 1. The query `Mine` lists the user's notes.
 * A note with the text `heldBack.text` stays pending in the server until the test opens `heldBack.released`.
 */
import { describe, expect, it } from "@effect/vitest"
import { Effect } from "effect"
import { queryObjects } from "node:v8"
import * as Rpcs from "../src/internal/Rpcs.ts"
import * as SocketQueue from "../src/internal/SocketQueue.ts"
import { serve } from "./support/Served.ts"

/** The headers that log in the user Ann. */
const ann = { user: "ann" }

// Patterns for the server's reply to a request.
const success = (value: unknown) => ({ exit: { _tag: "Success", value } })
const failure = (status: number) => ({
  exit: { cause: [{ error: { _tag: "ApiError", status, outcome: "none" } }] }
})
const invalid = failure(400)
const skipped = failure(424)
const overLimit = failure(429)

/** The RPC that answers `Mine` a single time. */
const mineOnce = Rpcs.toOnce("Mine")

/** The frame that cancels a request. */
const toInterrupt = (requestId: number) => JSON.stringify({ _tag: "Interrupt", requestId })

/** The bytes that the heap holds after a garbage collection, which `queryObjects` forces. */
const measureHeap = () => {
  queryObjects(WeakRef)
  return process.memoryUsage().heapUsed
}

// The web server either runs in a node, or calls the cluster as a remote client.
describe.each(["node", "client"] as const)("through a %s", (via) => {
  /** Starts a server, and opens a socket as Ann. */
  const start = Effect.gen(function* () {
    const served = yield* serve({ via })
    const socket = yield* served.connect(ann)
    /**
     * Sends a command, and returns the id with which `next` waits for its reply. The note's text defaults to
     * the key.
     */
    const add = (key: string, { follows, text = key }: { follows?: string; text?: unknown } = {}) =>
      socket.startRequest("Add", { key, follows, input: { text } })
    return { ...served, ...socket, add, readNotes: socket.request(mineOnce, { input: {} }) }
  })

  it.effect(
    "a command waits for the one that it follows, and each state names the commands that it adds",
    () =>
      Effect.gen(function* () {
        const { add, heldBack, next, readNotes, states, subscribe } = yield* start
        // A socket numbers its requests from 0, and this is the first.
        const queryId = 0
        yield* subscribe("Mine")

        // While the first command is held back, none runs.
        const ids = [
          add("a", { text: heldBack.text }),
          add("b", { follows: "a" }),
          add("c", { follows: "b" })
        ]
        yield* heldBack.arrived.await
        expect(yield* readNotes).toMatchObject(success([]))

        // Then they run in order. A command may also follow one that has already run.
        yield* heldBack.released.open
        expect(yield* Effect.forEach(ids, next)).toMatchObject([1, 2, 3].map(success))
        expect(yield* next(add("d", { follows: "c" }))).toMatchObject(success(4))

        // Wait for the last note. Each state must have one note for each key that was named up to then.
        yield* Effect.repeat(next(queryId), { until: (result) => JSON.stringify(result).includes('"d"') })
        const keysSoFar: Array<string> = []
        for (const { includedKeys = [], results } of states) {
          keysSoFar.push(...includedKeys)
          expect(results).toMatchObject([{ value: { length: keysSoFar.length } }])
        }
        expect(keysSoFar.toSorted()).toEqual(["a", "b", "c", "d"])
      })
  )

  it.effect("a command with an unknown field is invalid, and does not run", () =>
    Effect.gen(function* () {
      const { readNotes, request } = yield* start
      expect(yield* request("Add", { key: "a", input: { text: "a", isDraft: true } })).toMatchObject(invalid)
      expect(yield* readNotes).toMatchObject(success([]))
    })
  )

  it.effect(
    "the commands behind an invalid one are skipped, and run when they are sent again without it",
    () =>
      Effect.gen(function* () {
        const { add, next, readNotes } = yield* start

        // "b" is invalid, because its text is not a string.
        const ids = [
          add("a"),
          add("b", { follows: "a", text: 0 }),
          add("c", { follows: "b" }),
          add("d", { follows: "c" })
        ]
        expect(yield* Effect.forEach(ids, next)).toMatchObject([success(1), invalid, skipped, skipped])
        expect(yield* next(add("late", { follows: "d" }))).toMatchObject(skipped)

        // This time "c" follows no command, so it begins a new chain.
        const retryIds = [add("c"), add("d", { follows: "c" })]
        expect(yield* Effect.forEach(retryIds, next)).toMatchObject([success(2), success(3)])

        // "a" has run, but a command may follow only the one that arrived directly before it.
        expect(yield* next(add("stray", { follows: "a" }))).toMatchObject(skipped)
        expect(yield* readNotes).toMatchObject(success(["a", "c", "d"]))
      })
  )

  it.effect("a command that is cancelled while it waits does not run, and the one behind it is skipped", () =>
    Effect.gen(function* () {
      const { add, heldBack, next, readNotes, socket } = yield* start
      const first = add("a", { text: heldBack.text })
      const second = add("b", { follows: "a" })
      const third = add("c", { follows: "b" })
      socket.send(toInterrupt(second))
      expect(yield* next(third)).toMatchObject(skipped)

      yield* heldBack.released.open
      yield* next(first)
      expect(yield* readNotes).toMatchObject(success([heldBack.text]))
    })
  )

  it.effect("a command that follows another, but is too large to wait in the server, is skipped", () =>
    Effect.gen(function* () {
      const { add, heldBack, next, readNotes } = yield* start
      const first = add("a", { text: heldBack.text })
      const large = add("large", { follows: "a", text: "x".repeat(Rpcs.maxWaitingBytes) })
      expect(yield* next(large)).toMatchObject(skipped)

      yield* heldBack.released.open
      yield* next(first)
      expect(yield* readNotes).toMatchObject(success([heldBack.text]))
    })
  )
})

describe("the limits on waiting commands", () => {
  it.effect("a socket may have only so many pending commands, and its queries do not share that limit", () =>
    Effect.gen(function* () {
      const { connect, heldBack } = yield* serve()
      const { next, request, startQuery, startRequest } = yield* connect(ann)

      // Add more live queries than the socket may have pending commands.
      const queryCount = 300
      expect(queryCount).toBeGreaterThan(SocketQueue.maxCalls)
      const queryIds = Array.from({ length: queryCount }, () => startQuery("Mine"))
      for (const id of queryIds) expect(yield* next(id)).toEqual({ id, value: [] })

      // Fill the limit with a chain of commands. One more is refused, but a one-time query is still answered.
      const addToChain = (index: number) =>
        startRequest("Add", {
          key: `${index}`,
          ...(index > 0 && { follows: `${index - 1}` }),
          input: { text: heldBack.text }
        })
      const [firstId] = Array.from({ length: SocketQueue.maxCalls }, (_, index) => addToChain(index))
      expect(yield* next(addToChain(SocketQueue.maxCalls))).toMatchObject(overLimit)
      expect(yield* request(mineOnce, { input: {} })).toMatchObject(success([]))

      yield* heldBack.released.open
      expect(yield* next(firstId!)).toMatchObject(success(1))
    })
  )

  it.effect.each(["run", "are cancelled", "lose their socket"] as const)(
    "waiting commands count towards their user's byte limit on all sockets, until they %s",
    (ending) =>
      Effect.gen(function* () {
        const limitBytes = 20_000
        const { connect, heldBack } = yield* serve({ limits: { uploadBytesPerCaller: limitBytes } })
        const annsFirst = yield* connect(ann)
        const annsSecond = yield* connect(ann)
        const bobs = yield* connect({ user: "bob" })
        const readNotes = ({ request }: typeof annsFirst) => request(mineOnce, { input: {} })

        // Two commands wait behind one that is held back, and together use up Ann's limit.
        const input = { text: "padded", padding: "x".repeat(limitBytes / 2) }
        annsFirst.startRequest("Add", { key: "a", input: { text: heldBack.text } })
        yield* heldBack.arrived.await
        const firstWaiting = annsFirst.startRequest("Add", { key: "b", follows: "a", input })
        const lastWaiting = annsFirst.startRequest("Add", { key: "c", follows: "b", input })
        expect(yield* readNotes(annsFirst)).toMatchObject(overLimit)
        expect(yield* readNotes(annsSecond)).toMatchObject(overLimit)
        expect(yield* readNotes(bobs)).toMatchObject(success([]))

        // When they have stopped waiting, Ann is served again.
        switch (ending) {
          case "run":
            yield* heldBack.released.open
            yield* annsFirst.next(lastWaiting)
            break
          case "are cancelled":
            annsFirst.socket.send(toInterrupt(firstWaiting))
            yield* annsFirst.next(lastWaiting)
            break
          case "lose their socket":
            annsFirst.socket.close()
            // The server may notice the close later than the next request.
            yield* Effect.repeat(readNotes(annsSecond), {
              until: (reply) => JSON.stringify(reply).includes("Success")
            })
            break
        }
        expect(yield* readNotes(annsSecond)).toMatchObject(success(expect.any(Array)))
      })
  )

  it.effect(
    "waiting commands take less than three times the memory of their frames, even if their JSON has many objects",
    () =>
      Effect.gen(function* () {
        const { connect, heldBack } = yield* serve()
        const { request, startRequest } = yield* connect(ann)
        // As text, the padding takes 15 kB, a little less than `Rpcs.maxWaitingBytes`. Parsed, it takes many
        // times more.
        const input = { text: heldBack.text, padding: Array.from({ length: 5000 }, () => ({})) }
        const heapBefore = measureHeap()

        startRequest("Add", { key: "0", input })
        for (let index = 1; index < SocketQueue.maxCalls; index++)
          startRequest("Add", { key: `${index}`, follows: `${index - 1}`, input })
        // The reply to this query shows that the server has read all the commands before it.
        expect(yield* request(mineOnce, { input: {} })).toMatchObject(success([]))

        const allFramesBytes = SocketQueue.maxCalls * Rpcs.maxWaitingBytes
        expect(measureHeap() - heapBefore).toBeLessThan(3 * allFramesBytes)
      })
  )
})
