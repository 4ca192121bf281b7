/**
 * Tests the route of docs/guides/web/webhooks.md, whose code is in docs/snippets/webhook. Its web server
 * listens on a real port, and its state machine runs in memory. The test plays the payment provider.
 */
import { Caller } from "@effect-raft/core"
import { WebServer } from "@effect-raft/web"
import { assert, it } from "@effect/vitest"
import { Cause, ConfigProvider, Context, Effect, Exit, Layer } from "effect"
import { HttpRouter, HttpServer } from "effect/http"
import { createHmac } from "node:crypto"
import { Billing } from "../../docs/snippets/webhook/Billing.ts"
import { Webhook } from "../../docs/snippets/webhook/Webhook.ts"
import * as Http from "../support/Http.ts"

const providerKey = Buffer.alloc(32, "provider")
const otherKey = Buffer.alloc(32, "other")

/** It has spaces and an escape, which would be lost if the route signed the body after parsing it. */
const payment = String.raw`{ "type": "payment.succeeded", "data": { "customer": "\u0061nn", "cents": 500 } }`

const secondsFromNow = (seconds: number) => `${Math.floor(Date.now() / 1000) + seconds}`

/** The headers with which the provider would send `body`. */
const sign = ({ body = payment, id = "event-1", key = providerKey, timestamp = secondsFromNow(0) } = {}) => ({
  "webhook-id": id,
  "webhook-timestamp": timestamp,
  "webhook-signature": `v1,${createHmac("sha256", key).update(`${id}.${timestamp}.${body}`).digest("base64")}`
})

/** Starts the server. `post` returns the status of a request, and `balance` reads Ann's balance. */
const start = Effect.fnUntraced(function* (secret: string = `whsec_${providerKey.toString("base64")}`) {
  const context = yield* HttpRouter.serve(Webhook, { disableLogger: true, disableListenLog: true }).pipe(
    Layer.provide(ConfigProvider.layer(ConfigProvider.fromUnknown({ WEBHOOK_SECRET: secret }))),
    Layer.provideMerge(WebServer.layer({ port: 0, drainDelay: 0 })),
    Layer.provideMerge(Billing.layerMemory),
    Layer.build
  )
  const url = HttpServer.formatAddress(Context.get(context, HttpServer.HttpServer).address)
  return {
    post: (headers: Record<string, string>, body = payment) =>
      Effect.map(Http.request("POST", `${url}/webhooks/payments`, body, headers), ({ status }) => status),
    balance: Effect.suspend(() => Caller.asServer(Context.get(context, Billing).Balance({ customer: "ann" })))
  }
})

it.live("each signed event counts once, even if it is replayed, or sent again with a new timestamp", () =>
  Effect.gen(function* () {
    const { balance, post } = yield* start()
    const headers = sign({ timestamp: secondsFromNow(-60) })
    const statuses = yield* Effect.all([post(headers), post(headers), post(sign())], { concurrency: 3 })
    assert.deepEqual(statuses, [204, 204, 204])
    assert.equal(yield* balance, 500)

    assert.equal(yield* post(sign({ id: "event-2" })), 204)
    assert.equal(yield* balance, 1000)
  })
)

it.live("a request that is unsigned, altered or not recent gets 401, and has no effect", () =>
  Effect.gen(function* () {
    const { balance, post } = yield* start()
    const refused = {
      "no headers": {},
      "another key": sign({ key: otherKey }),
      "another body": sign({ body: payment.replace("500", "5") }),
      "a changed id": { ...sign(), "webhook-id": "event-2" },
      "a renewed timestamp": {
        ...sign({ timestamp: secondsFromNow(-600) }),
        "webhook-timestamp": secondsFromNow(0)
      },
      "a short signature": { ...sign(), "webhook-signature": "v1," },
      "an old timestamp": sign({ timestamp: secondsFromNow(-600) }),
      "a future timestamp": sign({ timestamp: secondsFromNow(600) }),
      "a timestamp that is not a number": sign({ timestamp: "now" })
    }
    for (const [problem, headers] of Object.entries(refused)) assert.equal(yield* post(headers), 401, problem)
    assert.equal(yield* balance, 0)
  })
)

it.live("while the provider replaces its secret, one matching signature is enough", () =>
  Effect.gen(function* () {
    const { balance, post } = yield* start()
    const headers = sign()
    const signatures = `${sign({ key: otherKey })["webhook-signature"]} ${headers["webhook-signature"]}`
    assert.equal(yield* post({ ...headers, "webhook-signature": signatures }), 204)
    assert.equal(yield* balance, 500)
  })
)

it.live("another kind of event gets 204 and a malformed payment 400, and neither has an effect", () =>
  Effect.gen(function* () {
    const { balance, post } = yield* start()
    const postSigned = (body: string) => post(sign({ body }), body)
    assert.equal(yield* postSigned(payment.replace("succeeded", "failed")), 204)
    assert.equal(yield* postSigned(payment.replace("500", "-500")), 400)
    assert.equal(yield* postSigned("not JSON"), 400)
    assert.equal(yield* balance, 0)
  })
)

it.live("the server does not start with a secret that has no key", () =>
  Effect.gen(function* () {
    const exit = yield* Effect.exit(start("whsec_"))
    assert.include(Exit.isFailure(exit) ? Cause.pretty(exit.cause) : "started", "at least 24 bytes")
  })
)
