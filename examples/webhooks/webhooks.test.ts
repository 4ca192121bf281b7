/** Tests the sender on virtual time, against endpoints that exist only in the test. */
import { assert, it } from "@effect/vitest"
import { Effect, Layer } from "effect"
import { TestClock } from "effect/testing"
import { type Answer, Internet, NotDelivered } from "./Internet.ts"
import { Sender } from "./Sender.ts"
import { maxAttempts, Webhooks } from "./Webhooks.ts"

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

// The test's clock begins in 1970, so both headers mean one minute.
for (const retryAfter of ["60", "Thu, 01 Jan 1970 00:01:00 GMT"])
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
