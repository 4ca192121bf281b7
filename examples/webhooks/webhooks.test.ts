/** Tests the sender on virtual time, against endpoints that exist only in the test. */
import { RaftNode } from "@effect-raft/core"
import { assert, it, vi } from "@effect/vitest"
import { Effect, Layer } from "effect"
import { TestClock } from "effect/testing"
import { type Answer, Internet, NotDelivered } from "./Internet.ts"
import { toWaitMillis } from "./RetryAfterHeader.ts"
import { Sender } from "./Sender.ts"
import { maxAttempts, maxHistoryLength, Webhooks } from "./Webhooks.ts"

/** Runs the application. `answer` gets each request's URL, and how many requests have come before it. */
const layerApp = (answer: (url: string, index: number) => Effect.Effect<Answer, NotDelivered>) => {
  let count = 0
  const internet = Layer.succeed(Internet, { post: (url) => Effect.suspend(() => answer(url, count++)) })
  return Sender.pipe(Layer.provide(internet), Layer.provideMerge(Webhooks.layerMemory))
}

/** Sends a webhook to the tenant's endpoint, and returns an Effect that reads its history. */
const send = Effect.fnUntraced(function* (tenant: string) {
  const webhooks = yield* Webhooks
  const id = yield* webhooks.Send({ tenant, url: `https://${tenant}.example/`, body: "{}" })
  return { id, history: webhooks.History({ tenant, id }) }
})

const ok = Effect.succeed({ status: 200 })

it.effect("an endpoint that hangs gets four requests at a time, and delays no other tenant", () => {
  let hanging = 0
  const hang = Effect.andThen(
    Effect.sync(() => hanging++),
    Effect.never
  )
  return Effect.gen(function* () {
    for (let count = 0; count < 20; count++) yield* send("busy")
    yield* TestClock.adjust("5 seconds")
    const { history } = yield* send("quiet")
    yield* TestClock.adjust("1 second")
    assert.strictEqual((yield* history)?.status, "delivered")
    assert.strictEqual(hanging, 4)
  }).pipe(Effect.provide(layerApp((url) => (url.includes("busy") ? hang : ok))))
})

// The test's clock begins in 1970, so all these headers mean about one minute.
for (const retryAfter of ["60", "59.7", "Thu, 01 Jan 1970 00:01:00 GMT"])
  it.effect(`Retry-After: ${retryAfter} holds back all of the tenant's deliveries`, () =>
    Effect.gen(function* () {
      const first = yield* send("ann")
      const second = yield* send("ann")
      yield* TestClock.adjust("59 seconds")
      assert.deepEqual(yield* second.history, { status: "pending", attempts: [] })

      yield* TestClock.adjust("2 seconds")
      const results = (yield* first.history)?.attempts.map(({ result }) => result)
      assert.deepEqual(results, ["HTTP 429", "HTTP 200"])
      assert.strictEqual((yield* second.history)?.status, "delivered")
    }).pipe(
      Effect.provide(layerApp((_, index) => (index === 0 ? Effect.succeed({ status: 429, retryAfter }) : ok)))
    )
  )

const minute = 60_000
const hour = 60 * minute

it.for([
  // The three forms of an HTTP date, from RFC 9110.
  ["Sun, 06 Nov 1994 08:49:37 GMT", minute],
  ["Sunday, 06-Nov-94 08:49:37 GMT", minute],
  ["Sun Nov  6 08:49:37 1994", minute],
  ["42.7", 42_700],
  // Too long: a timestamp in place of a delay, and a distant date.
  ["784111777", hour],
  ["Fri, 31 Dec 9999 23:59:59 GMT", hour],
  // No wait, or invalid.
  ["0", undefined],
  ["Sat, 05 Nov 1994 08:49:37 GMT", undefined],
  ["", undefined],
  ["-1", undefined],
  ["1e9", undefined],
  ["1, 2", undefined],
  ["Sunny", undefined]
] as const)("Retry-After: %s means a wait of %s ms", ([header, millis], { onTestFinished }) => {
  // In GMT, the test would not notice a date that is read as local time.
  vi.stubEnv("TZ", "America/New_York")
  onTestFinished(() => void vi.unstubAllEnvs())
  assert.strictEqual(toWaitMillis(header, Date.parse("1994-11-06T08:48:37Z")), millis)
})

it.effect("an endpoint that asks for a wait of years is called again after an hour", () => {
  const answers = [Effect.succeed({ status: 503, retryAfter: "999999999" }), ok]
  return Effect.gen(function* () {
    const { history } = yield* send("ann")
    yield* TestClock.adjust("61 minutes")
    assert.strictEqual((yield* history)?.status, "delivered")
  }).pipe(Effect.provide(layerApp((_, index) => answers[index]!)))
})

it.effect(
  "a delivery outlasts more short waits than it has attempts, and its history keeps the latest",
  () => {
    const wait = Effect.succeed({ status: 429, retryAfter: "2" })
    return Effect.gen(function* () {
      const { history } = yield* send("ann")
      yield* TestClock.adjust("2 minutes")
      const results = (yield* history)?.attempts.map(({ result }) => result)
      assert.strictEqual(results?.length, maxHistoryLength)
      assert.strictEqual(results?.at(-1), "HTTP 200")
    }).pipe(Effect.provide(layerApp((_, index) => (index < maxAttempts + 5 ? wait : ok))))
  }
)

it.effect("Cancel ends the deliveries and jobs of one tenant, whose history is forgotten 30 days later", () =>
  Effect.gen(function* () {
    const node = yield* RaftNode.RaftNode
    yield* node.pauseSchedule({ name: "Deliver" })
    const ann = yield* send("ann")
    const bob = yield* send("bob")
    assert.strictEqual(yield* Webhooks.use((webhooks) => webhooks.Cancel({ tenant: "ann" })), 1)

    yield* node.resumeSchedule({ name: "Deliver" })
    yield* TestClock.adjust("1 minute")
    assert.deepEqual(yield* ann.history, { status: "cancelled", attempts: [] })
    assert.strictEqual((yield* bob.history)?.status, "delivered")
    assert.isEmpty(yield* node.scheduled({ name: "Deliver" }))

    yield* TestClock.adjust("30 days")
    assert.isNull(yield* ann.history)
  }).pipe(Effect.provide(layerApp(() => ok)))
)

it.effect("an operator who cancels a lane leaves no pending delivery without its job", () =>
  Effect.gen(function* () {
    const node = yield* RaftNode.RaftNode
    const lane = { name: "Deliver", lane: "ann" }
    yield* node.pauseSchedule(lane)
    const { history } = yield* send("ann")
    assert.strictEqual(yield* node.cancelLane(lane), 0)

    yield* node.resumeSchedule(lane)
    yield* TestClock.adjust("1 minute")
    assert.strictEqual((yield* history)?.status, "delivered")
  }).pipe(Effect.provide(layerApp(() => ok)))
)

it.effect("a delivery that times out, and then gets a Retry-After without meaning, is retried", () => {
  const answers = [Effect.never, Effect.succeed({ status: 503, retryAfter: "soon" }), ok]
  return Effect.gen(function* () {
    const { history } = yield* send("ann")
    yield* TestClock.adjust("20 seconds")
    const results = (yield* history)?.attempts.map(({ result }) => result)
    assert.deepEqual(results, ["no answer within 10 seconds", "HTTP 503", "HTTP 200"])
  }).pipe(Effect.provide(layerApp((_, index) => answers[index]!)))
})

it.effect("a delivery to a dead endpoint fails, and only its tenant sees the history, for 30 days", () =>
  Effect.gen(function* () {
    const { history, id } = yield* send("ann")
    yield* TestClock.adjust("1 day")
    assert.strictEqual((yield* history)?.status, "failed")
    assert.strictEqual((yield* history)?.attempts.length, maxAttempts)
    assert.isNull(yield* Webhooks.use((webhooks) => webhooks.History({ tenant: "bob", id })))

    yield* TestClock.adjust("30 days")
    assert.isNull(yield* history)
  }).pipe(Effect.provide(layerApp(() => Effect.fail(new NotDelivered({ message: "refused" })))))
)

it.effect("Send refuses a URL that is not HTTPS, or that has a password", () =>
  Effect.gen(function* () {
    const webhooks = yield* Webhooks
    for (const url of ["http://ann.example/", "https://ann:secret@ann.example/", "ann.example"]) {
      const error = yield* Effect.flip(webhooks.Send({ tenant: "ann", url, body: "{}" }))
      assert.include(error.message, "Expected an https:// URL")
    }
  }).pipe(Effect.provide(Webhooks.layerMemory))
)
