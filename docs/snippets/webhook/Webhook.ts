import { Caller } from "@effect-raft/core"
import { Clock, Config, Effect, Layer, Redacted, Schema } from "effect"
import { HttpRouter, HttpServerRequest, HttpServerResponse } from "effect/http"
import { createHmac, timingSafeEqual } from "node:crypto"
import { Billing, Payment } from "./Billing.ts"

/** How far a request's timestamp may be from this server's clock. */
const toleranceSeconds = 5 * 60

/** Returns the event's id if the request is recent and signed with `key`, and otherwise `undefined`. */
const verify = Effect.fn(function* (key: Buffer) {
  const { arrayBuffer, headers } = yield* HttpServerRequest.HttpServerRequest
  const { "webhook-id": id, "webhook-signature": signatures, "webhook-timestamp": timestamp } = headers
  if (id === undefined || signatures === undefined || timestamp === undefined) return undefined

  const nowSeconds = (yield* Clock.currentTimeMillis) / 1000
  const isRecent = Math.abs(nowSeconds - Number(timestamp)) <= toleranceSeconds
  if (!isRecent) return undefined

  const rawBody = Buffer.from(yield* arrayBuffer)
  const hmac = createHmac("sha256", key).update(`${id}.${timestamp}.`).update(rawBody)
  const expected = Buffer.from(`v1,${hmac.digest("base64")}`)
  // While the provider replaces its secret, it sends several signatures, separated by spaces.
  const isSigned = signatures
    .split(" ")
    .map((signature) => Buffer.from(signature))
    .some((signature) => signature.length === expected.length && timingSafeEqual(signature, expected))
  return isSigned ? id : undefined
})

const receive = Effect.fn(function* (key: Buffer) {
  const eventId = yield* verify(key)
  if (eventId === undefined) return HttpServerResponse.empty({ status: 401 })

  // Other kinds of event get 204 too, or the provider would send them again and again.
  const { type } = yield* HttpServerRequest.schemaBodyJson(Schema.Struct({ type: Schema.String }))
  if (type === "payment.succeeded") {
    const { data } = yield* HttpServerRequest.schemaBodyJson(Schema.Struct({ data: Payment }))
    const billing = yield* Billing
    yield* Caller.asServer(billing.RecordPayment({ eventId, ...data }))
  }
  return HttpServerResponse.empty({ status: 204 })
})

export const Webhook = Layer.unwrap(
  Effect.gen(function* () {
    const secret = Redacted.value(yield* Config.Redacted("WEBHOOK_SECRET"))
    const key = Buffer.from(secret.replace(/^whsec_/, ""), "base64")
    // With an empty or short key, anyone could sign a request.
    if (key.length < 24) return yield* Effect.die("WEBHOOK_SECRET must have at least 24 bytes, in base64")
    return HttpRouter.add("POST", "/webhooks/payments", receive(key))
  })
)
