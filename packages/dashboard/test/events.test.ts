/** The server-sent events that a page gets. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as TestClock from "effect/testing/TestClock"
import * as Contract from "../src/internal/Contract.ts"
import * as Events from "../src/internal/Events.ts"
import * as Notes from "../src/internal/Notes.ts"
import type { Picture } from "../src/internal/Picture.ts"
import * as moments from "./support/moments.ts"

const { hello } = moments

const frame = (keys: number): Picture["frame"] => ({ nodes: [], keys, writes: [], links: [], cut: [] })

/** The events in a text, as far as the tests look at them. */
const eventsIn = (texts: ReadonlyArray<string>): ReadonlyArray<string> =>
  texts
    .join("")
    .split("\n\n")
    .flatMap((event) => {
      const [, name, , id, data = ""] = /^event: (\w+)\n(id: (\d+)\n)?data: (.*)$/.exec(event) ?? []
      switch (name) {
        case "hello":
          decodeHello(data)
          return [name]
        case "frame": {
          const { atMillis, keys } = decodeFrame(data)
          return [`frame ${keys} at ${atMillis}`]
        }
        case "note":
          return [`note ${decodeNote(data)._tag} ${id}`]
        default:
          return []
      }
    })

const decodeHello = Schema.decodeSync(Schema.fromJsonString(Contract.Hello))
const decodeFrame = Schema.decodeSync(Schema.fromJsonString(Contract.Frame))
const decodeNote = Schema.decodeSync(Schema.fromJsonString(Contract.Note))

const watch = Effect.fnUntraced(function* (afterMillis: number = 0) {
  const state = { picture: { hello, frame: frame(0) } }
  const notes = yield* Notes.make
  yield* TestClock.adjust(10)
  notes.add({ _tag: "Up", node: "n1" })
  notes.add({ _tag: "Down", node: "n1" })
  const received: Array<string> = []
  const page = Events.textsFor({ notes, picture: () => state.picture }, afterMillis, null)
  yield* Effect.forkScoped(Stream.runForEach(page, (text) => Effect.sync(() => received.push(text))))
  yield* TestClock.adjust(0)
  return { state, notes, next: () => eventsIn(received.splice(0)) }
})

describe("a page", () => {
  it.effect("gets the members, the notes so far and a frame at once", () =>
    Effect.gen(function* () {
      const { next } = yield* watch()
      assert.deepStrictEqual(next(), ["hello", "note Up 10", "note Down 11", "frame 0 at 10"])
    })
  )

  it.effect("that connects again gets only the notes that it has missed", () =>
    Effect.gen(function* () {
      const { next } = yield* watch(10)
      assert.deepStrictEqual(next(), ["hello", "note Down 11", "frame 0 at 10"])
    })
  )

  it.effect("gets a note that the leader tells after others that happened later", () =>
    Effect.gen(function* () {
      const { next, notes } = yield* watch()
      next()
      notes.merge([{ _tag: "Elected", node: "n1", term: 1, withoutLeaderMillis: 0, atMillis: 5 }])
      yield* TestClock.adjust(1_000)
      assert.deepStrictEqual(next(), ["note Elected 5", "frame 0 at 1010"])
    })
  )

  it.effect("gets the role of its certificate", () =>
    Effect.gen(function* () {
      const notes = yield* Notes.make
      const texts = Events.textsFor({ notes, picture: () => ({ hello, frame: frame(0) }) }, 0, "reader")
      const [, first = ""] = yield* Stream.runCollect(Stream.take(texts, 2))
      assert.include(first, '"role":"reader"')
    })
  )

  it.effect("is refused when too many are open", () =>
    Effect.gen(function* () {
      const ask = Events.limited(Effect.succeed(HttpServerResponse.empty()))
      for (let at = 0; at < Events.maxPages; at++) assert.strictEqual((yield* ask).status, 204)
      assert.strictEqual((yield* ask).status, 503)
    })
  )

  it.effect("gets a frame within 200 ms of a change, and otherwise one in a second", () =>
    Effect.gen(function* () {
      const { next, notes, state } = yield* watch()
      next()
      yield* TestClock.adjust(800)
      assert.deepStrictEqual(next(), [])
      yield* TestClock.adjust(200)
      assert.deepStrictEqual(next(), ["frame 0 at 1010"])
      state.picture = { hello, frame: frame(1) }
      notes.add({ _tag: "Up", node: "n2" })
      yield* TestClock.adjust(200)
      assert.deepStrictEqual(next(), ["note Up 1010", "frame 1 at 1210"])
      const beat = { link: ["n1", "n2"] as const, passed: { AppendEntries: 1 } }
      state.picture = { hello, frame: { ...frame(1), links: [beat] } }
      yield* TestClock.adjust(200)
      assert.deepStrictEqual(next(), [], "heartbeats alone are no news")
      state.picture = { hello: { ...hello, members: [] }, frame: frame(1) }
      yield* TestClock.adjust(200)
      assert.deepStrictEqual(next(), ["hello", "frame 1 at 1610"])
    })
  )

  it.effect("of five nodes under load gets less than 20 kB in a second", () =>
    Effect.gen(function* () {
      const { frames } = moments
      const notes = yield* Notes.make
      const passed = {
        AppendEntries: 1_234_567,
        AppendEntriesAccepted: 1_234_567,
        PreVote: 12,
        RequestVote: 12
      }
      let at = 0
      const picture = () => {
        const { atMillis: _, ...frame } = frames[at++ % frames.length]!
        // Each node has led once.
        const links = frame.links.map(({ link }) => ({ link, passed }))
        return { hello, frame: { ...frame, links } }
      }
      let bytes = 0
      yield* Events.textsFor({ notes, picture }, 0, null).pipe(
        Stream.runForEach((text) =>
          Effect.sync(() => {
            bytes += text.length
          })
        ),
        Effect.forkScoped
      )
      yield* TestClock.adjust(3_000)
      assert.isBelow(bytes, 60_000)
    })
  )

  it.effect("that reads slowly gets the newest frame, not those that it has missed", () =>
    Effect.gen(function* () {
      let keys = 0
      const notes = yield* Notes.make
      const texts = Events.textsFor({ notes, picture: () => ({ hello, frame: frame(keys++) }) }, 0, null)
      const reading = yield* Effect.forkScoped(
        texts.pipe(
          Stream.mapEffect((text) => Effect.delay(Effect.succeed(text), 10_000)),
          Stream.take(4),
          Stream.runCollect
        )
      )
      yield* TestClock.adjust(60_000)
      const frames = eventsIn(yield* Fiber.join(reading)).filter((event) => event.startsWith("frame"))
      assert.lengthOf(frames, 3)
      assert.isBelow(keys, 10, "nothing was made for a page that does not read")
    })
  )
})
