/**
 * Tests the stream of server-sent events that keeps an open dashboard page up to date (`Events.ts`). There is
 * no HTTP and no cluster: the tests supply the _picture_ of the cluster that the stream polls, and read its
 * text under the `TestClock`. The stream has three kinds of events:
 *
 * - A _hello_ describes the cluster and its members.
 * - A _frame_ is the state of the nodes at one moment.
 * - A _note_ records something that has happened, such as an election. Its time is also its event id.
 */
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

/** The hello of a sample cluster with five members. */
const { hello } = moments

/** An empty frame. The tests tell frames apart by their number of keys. */
const frameWithKeys = (keys: number): Picture["frame"] => ({
  nodes: [],
  keys,
  writes: [],
  links: [],
  cut: []
})

const decodeHello = Schema.decodeSync(Schema.fromJsonString(Contract.Hello))
const decodeFrame = Schema.decodeSync(Schema.fromJsonString(Contract.Frame))
const decodeNote = Schema.decodeSync(Schema.fromJsonString(Contract.Note))

/** One server-sent event: its name, an optional id, and its data. */
const eventPattern = /^event: (?<name>\w+)\n(?:id: (?<id>\d+)\n)?data: (?<data>.*)$/

/**
 * Describes each event in the stream's texts by one short line, and ignores the `retry` field. Throws if an
 * event's data does not match its Schema.
 */
const describeEvents = (texts: ReadonlyArray<string>): ReadonlyArray<string> =>
  texts
    .join("")
    .split("\n\n")
    .flatMap((event) => {
      const { data = "", id, name } = eventPattern.exec(event)?.groups ?? {}
      switch (name) {
        case "hello":
          return [`hello with ${decodeHello(data).members.length} members`]
        case "frame": {
          const { atMillis, keys } = decodeFrame(data)
          return [`frame with keys=${keys} at ${atMillis}`]
        }
        case "note":
          return [`note ${decodeNote(data)._tag} at ${id}`]
        default:
          return []
      }
    })

/**
 * The stream for one page. `lastEventId` is the time of the last note that the page already has, and `role`
 * is that of its client's certificate.
 */
const openStream = (
  hub: Parameters<typeof Events.textsFor>[0],
  {
    lastEventId = 0,
    role = null
  }: { readonly lastEventId?: number; readonly role?: Contract.Hello["role"] } = {}
) => Events.textsFor(hub, lastEventId, role)

/**
 * Connects a page at 10 ms, to a server that has two notes: `Up` at 10 ms, and `Down` at 11 ms, because no
 * two notes have the same time.
 *
 * A test changes the cluster through `server.picture` and `notes`. `takeEvents` returns the events that have
 * arrived since its last call.
 */
const connectPage = Effect.fnUntraced(function* ({
  lastEventId = 0
}: { readonly lastEventId?: number } = {}) {
  const server = { picture: { hello, frame: frameWithKeys(0) } }
  const notes = yield* Notes.make
  yield* TestClock.adjust(10)
  notes.add({ _tag: "Up", node: "n1" })
  notes.add({ _tag: "Down", node: "n1" })
  const received: Array<string> = []
  const texts = openStream({ notes, picture: () => server.picture }, { lastEventId })
  yield* Effect.forkScoped(Stream.runForEach(texts, (text) => Effect.sync(() => received.push(text))))
  // Let the stream send its first events, without moving the clock.
  yield* TestClock.adjust(0)
  return { server, notes, takeEvents: () => describeEvents(received.splice(0)) }
})

/** Like `connectPage`, but it discards the events that every page gets at once. */
const connectUpToDatePage = Effect.gen(function* () {
  const page = yield* connectPage()
  page.takeEvents()
  return page
})

describe("a page", () => {
  it.effect("gets the members, the notes so far and a frame as soon as it connects", () =>
    Effect.gen(function* () {
      const { takeEvents } = yield* connectPage()
      assert.deepStrictEqual(takeEvents(), [
        "hello with 5 members",
        "note Up at 10",
        "note Down at 11",
        "frame with keys=0 at 10"
      ])
    })
  )

  it.effect("that reconnects gets only the notes that it has missed", () =>
    Effect.gen(function* () {
      const idOfUpNote = 10
      const { takeEvents } = yield* connectPage({ lastEventId: idOfUpNote })
      assert.deepStrictEqual(takeEvents(), [
        "hello with 5 members",
        "note Down at 11",
        "frame with keys=0 at 10"
      ])
    })
  )

  it.effect("gets a late note from the leader, although it already has notes with later times", () =>
    Effect.gen(function* () {
      const { notes, takeEvents } = yield* connectUpToDatePage
      notes.merge([{ _tag: "Elected", node: "n1", term: 1, withoutLeaderMillis: 0, atMillis: 5 }])
      yield* TestClock.adjust(1_000)
      assert.deepStrictEqual(takeEvents(), ["note Elected at 5", "frame with keys=0 at 1010"])
    })
  )

  it.effect("is told the role of its client's certificate", () =>
    Effect.gen(function* () {
      const notes = yield* Notes.make
      const picture = () => ({ hello, frame: frameWithKeys(0) })
      const texts = openStream({ notes, picture }, { role: "reader" })
      // The stream's first text is only the `retry` field.
      const [, firstEvents = ""] = yield* Stream.runCollect(Stream.take(texts, 2))
      assert.include(firstEvents, '"role":"reader"')
    })
  )

  it.effect("is refused with the status 503 while the maximum number of pages is open", () =>
    Effect.gen(function* () {
      // Each request counts as an open page until the test's Scope closes.
      const openPage = Events.limited(Effect.succeed(HttpServerResponse.empty()))
      for (let opened = 0; opened < Events.maxPages; opened++)
        assert.strictEqual((yield* openPage).status, 204)
      assert.strictEqual((yield* openPage).status, 503)
    })
  )

  it.effect("gets a frame within 200 ms of a change, and otherwise one per second", () =>
    Effect.gen(function* () {
      const { notes, server, takeEvents } = yield* connectUpToDatePage

      // While nothing changes, the next frame comes a second after the first.
      yield* TestClock.adjust(800)
      assert.deepStrictEqual(takeEvents(), [])
      yield* TestClock.adjust(200)
      assert.deepStrictEqual(takeEvents(), ["frame with keys=0 at 1010"])

      // A changed frame and a new note are sent at the next poll.
      server.picture = { hello, frame: frameWithKeys(1) }
      notes.add({ _tag: "Up", node: "n2" })
      yield* TestClock.adjust(200)
      assert.deepStrictEqual(takeEvents(), ["note Up at 1010", "frame with keys=1 at 1210"])

      // The message counts grow even in an idle cluster, so they do not count as a change.
      const heartbeat = { link: ["n1", "n2"] as const, passed: { AppendEntries: 1 } }
      server.picture = { hello, frame: { ...frameWithKeys(1), links: [heartbeat] } }
      yield* TestClock.adjust(200)
      assert.deepStrictEqual(takeEvents(), [], "heartbeats alone are no news")

      // A change of the members sends a new hello.
      server.picture = { hello: { ...hello, members: [] }, frame: frameWithKeys(1) }
      yield* TestClock.adjust(200)
      assert.deepStrictEqual(takeEvents(), ["hello with 0 members", "frame with keys=1 at 1610"])
    })
  )

  it.effect("that shows five nodes under load gets less than 20 kB per second", () =>
    Effect.gen(function* () {
      const { frames } = moments
      const notes = yield* Notes.make
      // The frames are largest once every node has been the leader, because every link then has all these
      // counts.
      const passed = {
        AppendEntries: 1_234_567,
        AppendEntriesAccepted: 1_234_567,
        PreVote: 12,
        RequestVote: 12
      }
      // Each poll finds the next frame of the sample cluster, so the stream sends as often as it can.
      let polls = 0
      const picture = () => {
        const { atMillis: _, ...frame } = frames[polls % frames.length]!
        polls += 1
        const links = frame.links.map(({ link }) => ({ link, passed }))
        return { hello, frame: { ...frame, links } }
      }

      let bytes = 0
      yield* openStream({ notes, picture }).pipe(
        Stream.runForEach((text) =>
          Effect.sync(() => {
            bytes += text.length
          })
        ),
        Effect.forkScoped
      )
      const seconds = 3
      yield* TestClock.adjust(seconds * 1_000)
      assert.isBelow(bytes, seconds * 20_000)
    })
  )

  it.effect("that reads slowly gets the newest frame, not those that it has missed", () =>
    Effect.gen(function* () {
      // Each poll finds a changed frame.
      let polls = 0
      const picture = () => {
        const frame = frameWithKeys(polls)
        polls += 1
        return { hello, frame }
      }
      const notes = yield* Notes.make

      // The page takes ten seconds for each text. It reads four: the `retry` field, and three updates.
      const reading = yield* Effect.forkScoped(
        openStream({ notes, picture }).pipe(
          Stream.mapEffect((text) => Effect.delay(Effect.succeed(text), 10_000)),
          Stream.take(4),
          Stream.runCollect
        )
      )
      yield* TestClock.adjust(60_000)

      const frames = describeEvents(yield* Fiber.join(reading)).filter((event) => event.startsWith("frame"))
      assert.lengthOf(frames, 3)
      // Each frame was made only when the page was ready for it. From the second on, the stream first waits
      // for its poll interval of 200 ms.
      assert.deepStrictEqual(frames, [
        "frame with keys=0 at 10000",
        "frame with keys=1 at 20200",
        "frame with keys=2 at 30400"
      ])
      // A stream that kept polling five times per second, and queued the frames, would have made about 200.
      assert.isBelow(polls, 10, "nothing was made for a page that does not read")
    })
  )
})
