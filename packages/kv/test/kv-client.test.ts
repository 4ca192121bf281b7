/**
 * The client: which node it uses, which requests it repeats, and that every call ends. The nodes' answers are scripted,
 * and the clock is a TestClock.
 */
import { NodeClock } from "@effect-raft/testing/internal/simulation/Nemesis"
import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { Kv } from "../src/Kv.ts"
import * as KvError from "../src/KvError.ts"
import * as Frames from "../src/internal/http/Frames.ts"
import * as MachineApi from "../src/internal/http/MachineApi.ts"
import * as WatchResponse from "../src/internal/http/WatchResponse.ts"
import * as WatchCodec from "../src/internal/watch/WatchCodec.ts"
import {
  atRevision,
  binary,
  brokenConnection,
  found,
  json,
  refusedConnection,
  type Reply,
  reply,
  scripted,
  unavailable,
  unknown,
  written
} from "./support/ScriptedNodes.ts"
import * as Fixture from "./support/Fixture.ts"

const one = "http://one:1"
const two = "http://two:2"
const three = "http://three:3"

const run = <A>(
  script: ReadonlyArray<Reply>,
  use: (kv: Kv["Service"]) => Effect.Effect<A, KvError.KvError>,
  endpoints: ReadonlyArray<string> = [one, two, three]
) => {
  const nodes = scripted(script)
  return Effect.gen(function* () {
    const fiber = yield* Effect.forkChild(Effect.exit(Kv.use(use)))
    // Longer than any call may take, with all its pauses and timeouts.
    yield* TestClock.adjust("1 minute")
    const exit = fiber.pollUnsafe()
    if (exit === undefined) return assert.fail("the call did not end within a minute")
    const result = yield* Effect.result(Effect.flatten(Fiber.join(fiber)))
    return { result, asked: nodes.asked, requests: nodes.requests }
  }).pipe(Effect.provide(Fixture.overHttp({ endpoints }).pipe(Layer.provide(nodes.layer))))
}

type Call = (kv: Kv["Service"]) => Effect.Effect<unknown, KvError.KvError>

const put: Call = (kv) => kv.put("a", new Uint8Array([1]))
const get: Call = (kv) => kv.get("a")
const remove: Call = (kv) => kv.delete("a")

const reasonOf = (result: { readonly _tag: string; readonly failure?: KvError.KvError }) =>
  result.failure?.reason._tag

describe("answers", () => {
  it.effect(
    "a put returns the revision, a get the value and revision, and a delete whether the key existed",
    () =>
      Effect.gen(function* () {
        const results = yield* run([written(), found(), reply("Delete", true)], (kv) =>
          Effect.all([put(kv), get(kv), remove(kv)])
        )
        assert.deepStrictEqual(results.result._tag === "Success" ? results.result.success : undefined, [
          7,
          Option.some({
            key: "a",
            value: new TextEncoder().encode("value"),
            revision: 7,
            createRevision: 5,
            version: 2,
            lease: null
          }),
          true
        ])
      })
  )

  it.effect("a get of an absent key returns None", () =>
    Effect.gen(function* () {
      const { result } = yield* run([binary(new Uint8Array())], get)
      assert.deepStrictEqual(result._tag === "Success" ? result.success : undefined, Option.none())
    })
  )

  it.effect("a failed condition is returned and not retried", () =>
    Effect.gen(function* () {
      const failed = reply("Put", new KvError.ConditionFailed({ key: "a", revision: 5 }))
      const { asked, result } = yield* run([failed], (kv) =>
        kv.compareAndSet("a", { expected: 3, value: new Uint8Array() })
      )
      assert.deepStrictEqual(result._tag === "Success" ? result.success : undefined, {
        swapped: false,
        revision: 5
      })
      assert.strictEqual(asked.length, 1)
    })
  )

  it.effect("a put into a full store fails with that reason", () =>
    Effect.gen(function* () {
      const { result } = yield* run([reply("Put", new KvError.StoreFull())], put)
      assert.strictEqual(reasonOf(result), "StoreFull")
    })
  )

  it.effect("the client does not send an invalid key or a value that is too large", () =>
    Effect.gen(function* () {
      const invalid = yield* run([], (kv) => kv.get(""))
      assert.strictEqual(reasonOf(invalid.result), "KeyInvalid")
      const large = yield* run([], (kv) => kv.put("a", new Uint8Array(kv.maxValueBytes + 1)))
      assert.strictEqual(reasonOf(large.result), "ValueTooLarge")
    })
  )
})

describe("writes", () => {
  it.effect.each([
    ["a node that refuses the connection", refusedConnection],
    ["a node that reports outcome none", unavailable()]
  ] as const)("after %s the client uses the next node", ([, first]) =>
    Effect.gen(function* () {
      const { asked, result } = yield* run([first, written()], put)
      assert.strictEqual(result._tag, "Success")
      assert.deepStrictEqual(asked, [`command ${one}`, `command ${two}`])
    })
  )

  it.effect.each([
    ["a node reports that", unknown],
    ["the connection breaks", () => brokenConnection],
    ["a node does not answer", () => "silence"],
    ["another process answers", () => new Response("<html>Bad Gateway</html>", { status: 502 })],
    ["a node answers 200 with an invalid body", () => new Response("nonsense", { status: 200 })]
  ] as ReadonlyArray<readonly [string, () => Reply]>)(
    "the outcome is unknown and nothing is sent again when %s",
    ([, answer]) =>
      Effect.gen(function* () {
        for (const write of [put, remove]) {
          const { asked, result } = yield* run([answer()], write)
          assert.strictEqual(reasonOf(result), "OutcomeUnknown")
          assert.strictEqual(asked.length, 1)
        }
      })
  )

  it.effect("the node's details of an unknown outcome are in the error", () =>
    Effect.gen(function* () {
      const { result } = yield* run([unknown()], put)
      const reason = result._tag === "Failure" ? result.failure.reason : undefined
      assert.deepStrictEqual(
        reason?._tag === "OutcomeUnknown" ? `${reason.index} ${reason.term}` : undefined,
        "9 2"
      )
      assert.strictEqual(result._tag === "Failure" ? result.failure.outcome : undefined, "unknown")
    })
  )

  it.effect("are sent to one node after the other until the timeout if no node can serve them", () =>
    Effect.gen(function* () {
      const { asked, result } = yield* run(
        Array.from({ length: 1000 }, () => unavailable()),
        put
      )
      assert.strictEqual(reasonOf(result), "Unavailable")
      assert.match(result._tag === "Failure" ? result.failure.message : "", /no leader/)
      assert.deepStrictEqual(asked.slice(0, 4), [
        `command ${one}`,
        `command ${two}`,
        `command ${three}`,
        `command ${one}`
      ])
      // The pauses grow, so there are far fewer requests than answers in the script.
      assert.isBelow(asked.length, 40)
    })
  )

  it.effect("are not sent if there is no time left for the answer, so that their outcome is certain", () =>
    Effect.gen(function* () {
      const slow = Array.from({ length: 10 }, () => ({ afterMillis: 3000, reply: unavailable }))
      const { asked, result } = yield* run(slow, put, [one])
      assert.strictEqual(reasonOf(result), "Unavailable")
      assert.strictEqual(asked.length, 3)
    })
  )

  it.effect("that reach no node fail with the reason and the address", () =>
    Effect.gen(function* () {
      const { result } = yield* run(
        Array.from({ length: 1000 }, () => refusedConnection),
        put,
        [one]
      )
      assert.strictEqual(reasonOf(result), "Unavailable")
      assert.match(
        result._tag === "Failure" ? result.failure.message : "",
        /http:\/\/one:1: connect ECONNREFUSED$/
      )
    })
  )
})

describe("an endpoint", () => {
  it.effect("may have a path and credentials, and no error message contains the credentials", () =>
    Effect.gen(function* () {
      const badGateway = new Response("<html></html>", { status: 502 })
      const { requests, result } = yield* run([badGateway], put, ["http://me:p%40ss@one:1/raft/"])
      const authorization = `Basic ${btoa("me:p@ss")}`
      assert.deepStrictEqual(requests, [{ path: "/raft/machine/command", authorization }])
      assert.match(
        result._tag === "Failure" ? result.failure.message : "",
        /^The outcome is unknown: http:\/\/one:1\/raft: unexpected answer with status 502/
      )
    })
  )

  it.effect.each([
    [put, written],
    [get, found]
  ] as const)("that refuses a request is followed by the next one", ([call, answer]) =>
    Effect.gen(function* () {
      const { asked, result } = yield* run([json(403, { message: "unknown client" }), answer()], call)
      assert.strictEqual(result._tag, "Success")
      assert.strictEqual(asked.length, 2)
    })
  )

  it.effect.each([put, get])(
    "that refuses a request does not get it again, and the outcome is none",
    (call) =>
      Effect.gen(function* () {
        const refusal = () => json(403, { message: "unknown client" })
        const { asked, result } = yield* run([refusal(), refusal(), refusal()], call)
        assert.strictEqual(
          result._tag === "Failure" ? result.failure.message : "",
          `Refused: ${three}: unknown client`
        )
        assert.strictEqual(asked.length, 3)
      })
  )
})

/** Jumps an hour ahead at each reading. */
class JumpingClock extends NodeClock {
  override currentTimeMillisUnsafe(): number {
    this.jump(3_600_000)
    return super.currentTimeMillisUnsafe()
  }
}

describe("reads", () => {
  it.effect.each([
    ["a refused connection", () => refusedConnection],
    ["a broken connection", () => brokenConnection],
    ["silence", () => "silence"],
    ["a 503", unavailable],
    ["an answer of another process", () => new Response("<html></html>", { status: 502 })]
  ] as ReadonlyArray<readonly [string, () => Reply]>)("are retried after %s", ([, answer]) =>
    Effect.gen(function* () {
      const { asked, result } = yield* run([answer(), found()], get)
      assert.strictEqual(result._tag, "Success")
      assert.deepStrictEqual(asked, [`query ${one}`, `query ${two}`])
    })
  )

  it.effect("whose last attempt exceeds the timeout fail with the reason of the previous attempt", () =>
    Effect.gen(function* () {
      const slow = { afterMillis: 4000, reply: unavailable }
      const { asked, result } = yield* run([slow, slow, "silence"], get, [one])
      assert.strictEqual(asked.length, 3)
      assert.match(result._tag === "Failure" ? result.failure.message : "", /no leader/)
    })
  )

  it.effect("are retried although the wall clock is set meanwhile", () =>
    Effect.gen(function* () {
      const world = yield* Clock.Clock
      const { result } = yield* run([unavailable(), found()], (kv) =>
        Effect.provideService(get(kv), Clock.Clock, new JumpingClock(world, 0))
      )
      assert.strictEqual(result._tag, "Success")
    })
  )

  it.effect("fail with Unavailable at the timeout", () =>
    Effect.gen(function* () {
      const { result } = yield* run(
        Array.from({ length: 10 }, () => "silence" as const),
        get
      )
      assert.strictEqual(reasonOf(result), "Unavailable")
    })
  )
})

describe("a watch", () => {
  it.effect("looks for a node until the timeout although the wall clock is set meanwhile", () =>
    Effect.gen(function* () {
      const world = yield* Clock.Clock
      const { asked, result } = yield* run(
        Array.from({ length: 1000 }, () => refusedConnection),
        (kv) =>
          Effect.provideService(
            Stream.runDrain(kv.watch({ prefix: "a/" }, { after: 1 })),
            Clock.Clock,
            new JumpingClock(world, 0)
          )
      )
      assert.strictEqual(reasonOf(result), "Unavailable")
      assert.isAbove(asked.length, 10)
    })
  )
})

describe("a watch without changes", () => {
  it.effect("outlasts the restarts of all nodes, one after the other", () =>
    Effect.gen(function* () {
      const bodyWith = (items: Stream.Stream<Uint8Array>) =>
        Effect.map(
          Stream.toReadableStreamEffect(
            Stream.interruptWhen(WatchResponse.bodyOf(items, Frames), Effect.sleep("6 seconds"))
          ),
          (body): Reply => new Response(body, { headers: { "content-type": MachineApi.contentType } })
        )
      const change = WatchCodec.encodeChanges(7, [], false)
      const quiet = yield* Effect.all([0, 1, 2].map(() => bodyWith(Stream.never)))
      const nodes = scripted([atRevision(1), ...quiet, yield* bodyWith(Stream.make(Frames.item(change)))])
      const watch = Stream.runHead(
        Stream.unwrap(Kv.useSync((kv) => kv.watch({}, { after: 1, progress: true })))
      )
      const watching = yield* Effect.forkChild(
        Effect.provide(
          watch,
          Fixture.overHttp({ endpoints: [one, two, three] }).pipe(Layer.provide(nodes.layer))
        )
      )
      while (watching.pollUnsafe() === undefined) {
        yield* TestClock.adjust("1 second")
        // Bodies are read by promises.
        yield* Effect.promise(() => new Promise((resolve) => setImmediate(resolve)))
      }
      assert.strictEqual(Option.getOrThrow(yield* Fiber.join(watching)).revision, 7)
    })
  )
})

describe("the node that the client uses", () => {
  it.effect("is the one that answered last", () =>
    Effect.gen(function* () {
      const { asked } = yield* run([refusedConnection, written(), written()], (kv) =>
        Effect.andThen(put(kv), put(kv))
      )
      assert.deepStrictEqual(asked, [`command ${one}`, `command ${two}`, `command ${two}`])
    })
  )

  it.effect.each([
    ["is the next one when a call was interrupted after its node was silent for almost a second", 900, two],
    ["stays the same when a call was interrupted sooner", 899, one]
  ] as const)("%s", ([, millis, next]) =>
    Effect.gen(function* () {
      const { asked } = yield* run(["silence", written()], (kv) =>
        Effect.andThen(Effect.timeoutOption(put(kv), millis), put(kv))
      )
      assert.deepStrictEqual(asked, [`command ${one}`, `command ${next}`])
    })
  )

  it.effect.each([[], ["nonsense"], ["ftp://x"], ["http://x/?a=b"]])(
    "endpoints %j are refused when the layer is built",
    (endpoints) =>
      Effect.gen(function* () {
        const error = yield* Effect.flip(
          Effect.provide(
            Kv.use((kv) => kv.get("a")),
            Fixture.overHttp({ endpoints }).pipe(Layer.provide(scripted([]).layer))
          )
        )
        assert.strictEqual(error._tag, "EndpointsInvalid")
      })
  )
})
