/** An HTTP client whose endpoints lead to another cluster, to a frozen node, or to a node without the history. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import * as TestClock from "effect/testing/TestClock"
import * as Election from "../src/Election.ts"
import { Kv } from "../src/Kv.ts"
import type * as KvHttp from "../src/KvHttp.ts"
import * as Frames from "../src/internal/http/Frames.ts"
import * as MachineApi from "../src/internal/http/MachineApi.ts"
import * as WatchCodec from "../src/internal/watch/WatchCodec.ts"
import * as HttpProbe from "../../node/test/support/HttpProbe.ts"
import {
  atRevision,
  json,
  refusedConnection,
  type Reply,
  scripted,
  unavailable,
  written
} from "./support/ScriptedNodes.ts"
import { serving } from "./support/Serving.ts"
import * as Fixture from "./support/Fixture.ts"

const value = Uint8Array.of(1)
const otherId = "d".repeat(32)

describe("a node of another cluster", () => {
  const clientAt = (port: number, options?: Partial<KvHttp.ClientOptions>) =>
    Fixture.overHttp({ endpoints: [`http://127.0.0.1:${port}`], ...options }).pipe(
      Layer.provide(FetchHttpClient.layer)
    )

  it.live("refuses a client that knows its cluster: writes, reads, watches and elections fail for good", () =>
    serving(({ port, raft }) =>
      Effect.gen(function* () {
        const kv = yield* Kv
        const calls = [
          Effect.asVoid(kv.put("a", value)),
          Effect.asVoid(kv.get("a")),
          Stream.runDrain(kv.watch("a")),
          Election.runWhileLeader("e")(() => Effect.void)
        ]
        for (const call of calls) {
          const { message, reason } = yield* Effect.flip(call)
          assert.strictEqual(reason._tag, "Refused")
          assert.match(message, /belongs to cluster c{32}, but the client expects cluster d{32}/)
        }
        assert.deepStrictEqual(raft.commands, [])
      }).pipe(Effect.provide(clientAt(port, { clusterId: otherId })))
    )
  )

  it.live("refuses a client that has used the previous cluster at this address", () =>
    serving((previous) =>
      serving((replaced) => {
        replaced.raft.clusterId = otherId
        let port = previous.port
        const atAddress: typeof fetch = (url, options) =>
          fetch(new Request(url).url.replace(":1/", `:${port}/`), options)
        return Effect.gen(function* () {
          const kv = yield* Kv
          yield* kv.put("a", value)
          port = replaced.port
          assert.strictEqual((yield* Effect.flip(kv.put("a", value))).reason._tag, "Refused")
          assert.deepStrictEqual(replaced.raft.commands, [])
        }).pipe(Effect.provide(clientAt(1)), Effect.provideService(FetchHttpClient.Fetch, atAddress))
      })
    )
  )

  it.live("sends a browser all entries after an id of its previous cluster, or after a future revision", () =>
    serving(({ ask, port }) =>
      Effect.gen(function* () {
        for (const key of ["a", "b"]) yield* ask("PUT", `/kv/${key}`, { body: "x" })
        for (const id of ["1@dddddddd", "9", "9@cccccccc"]) {
          const headers = { "last-event-id": id }
          const text = yield* HttpProbe.readUntil({ port, path: "/watch", headers }, /]}\n\n/)
          assert.match(text, /^retry: 1000\nevent: reset\nid: 2@cccccccc\n/m)
        }
      })
    )
  )
})

const [one, two, three] = ["http://one:1", "http://two:2", "http://three:3"]
const binary = { headers: { "content-type": MachineApi.contentType } }
const wrongCluster = (): Reply => json(421, { message: "another cluster" })

/** A watch that sends these items, and then nothing. */
const sending = (...items: ReadonlyArray<Uint8Array>): Reply =>
  new Response(
    new ReadableStream({
      start: (body) => [Frames.alive, ...items.map(Frames.item)].forEach((frame) => body.enqueue(frame))
    }),
    binary
  )

/** Runs a call for at most `seconds` of virtual time. */
const within = Effect.fnUntraced(function* <A, E>(
  seconds: number,
  script: ReadonlyArray<Reply>,
  use: (kv: Kv["Service"]) => Effect.Effect<A, E>
) {
  const nodes = scripted(script)
  const client = Fixture.overHttp({ endpoints: [one, two, three] }).pipe(Layer.provide(nodes.layer))
  const fiber = yield* Effect.forkChild(Effect.provide(Kv.use(use), client))
  for (let step = 0; step < seconds * 20 && fiber.pollUnsafe() === undefined; step++) {
    yield* TestClock.adjust(50)
    // Bodies are read by promises.
    yield* Effect.promise(() => new Promise((resolve) => setImmediate(resolve)))
  }
  assert.isDefined(fiber.pollUnsafe(), `the call has not ended within ${seconds} s`)
  return { result: yield* Fiber.join(fiber), asked: nodes.asked }
})

const firstChange = (kv: Kv["Service"]) =>
  Effect.map(Stream.runHead(kv.watch({}, { after: 1, progress: true })), Option.getOrThrow)
const progress = WatchCodec.encodeChanges(7, [], false)
const compacted = () => sending(WatchCodec.encodeCompacted(5))
const forEver = (...replies: ReadonlyArray<() => Reply>) =>
  Array.from({ length: 100 }, () => replies.map((reply) => reply())).flat()

describe("a watch over HTTP", () => {
  it.effect("leaves a frozen node after three missed heartbeats", () =>
    Effect.gen(function* () {
      const { result } = yield* within(4, [atRevision(7), sending(), sending(progress)], firstChange)
      assert.strictEqual(result.revision, 7)
    })
  )

  it.effect("continues at a node that has the history, and fails with Compacted only if none has", () =>
    Effect.gen(function* () {
      const found = yield* within(
        2,
        [atRevision(7), compacted(), refusedConnection, sending(progress)],
        firstChange
      )
      assert.strictEqual(found.result.revision, 7)
      const script = [atRevision(7), compacted(), compacted(), refusedConnection]
      const missed = yield* within(2, script, (kv) => Effect.flip(firstChange(kv)))
      assert.deepInclude(missed.result.reason, { _tag: "Compacted", oldest: 5 })
    })
  )

  it.effect("fails with Refused when the only node that answers belongs to another cluster", () =>
    Effect.gen(function* () {
      const script = [
        atRevision(7),
        ...forEver(
          wrongCluster,
          () => refusedConnection,
          () => refusedConnection
        )
      ]
      const { result } = yield* within(15, script, (kv) => Effect.flip(firstChange(kv)))
      assert.strictEqual(result.message, `Refused: ${one}: another cluster`)
    })
  )

  it.effect("fails with Refused when its node comes back in another cluster, and the others are down", () =>
    Effect.gen(function* () {
      const closing = new Response(Frames.alive.slice(), binary)
      const down = () => refusedConnection
      const script = [atRevision(7), closing, ...forEver(down, down, wrongCluster)]
      const { result } = yield* within(15, script, (kv) => Effect.flip(firstChange(kv)))
      assert.strictEqual(result.message, `Refused: ${one}: another cluster`)
    })
  )
})

describe("a call over HTTP", () => {
  it.effect("fails with Refused when the last node of its cluster has gone meanwhile", () =>
    Effect.gen(function* () {
      const down = () => refusedConnection
      const script = [unavailable(), ...forEver(wrongCluster, down, down)]
      const { result } = yield* within(15, script, (kv) => Effect.flip(kv.put("a", value)))
      assert.strictEqual(result.message, `Refused: ${two}: another cluster`)
    })
  )

  it.effect("fails as Unavailable, not as Refused, while a node of its cluster answers", () =>
    Effect.gen(function* () {
      const script = forEver(unavailable, wrongCluster, () => refusedConnection)
      const { result } = yield* within(15, script, (kv) => Effect.flip(kv.put("a", value)))
      assert.strictEqual(result.reason._tag, "Unavailable")
    })
  )

  it.effect(
    "goes to the next node while an earlier one, such as a renewal, still waits for a silent node",
    () =>
      Effect.gen(function* () {
        const { asked } = yield* within(2, ["silence", written()], (kv) =>
          Effect.andThen(Effect.forkChild(kv.put("a", value)), Effect.delay(kv.put("a", value), 900))
        )
        assert.deepStrictEqual(asked, [`command ${one}`, `command ${two}`])
      })
  )
})
