/** Sends the webhooks. Each tenant has a lane, so a slow or dead endpoint delays only its own tenant. */
import { StateMachine } from "@effect-raft/core"
import { Clock, Effect } from "effect"
import { Internet, NotDelivered } from "./Internet.ts"
import { toWaitMillis } from "./RetryAfterHeader.ts"
import { maxAttempts, Webhooks } from "./Webhooks.ts"

/** Makes one request, and describes how it ended. */
const post = (url: string, id: string, body: string) =>
  Internet.use((internet) => internet.post(url, id, body)).pipe(
    // Unlike the job's own timeout, this one leaves the handler running, so that it can record the attempt.
    Effect.timeout("10 seconds"),
    Effect.match({
      onSuccess: ({ retryAfter, status }) => ({
        isDelivered: status >= 200 && status < 300,
        result: `HTTP ${status}`,
        retryAfter
      }),
      onFailure: (error) => ({
        isDelivered: false,
        result: error._tag === "TimeoutError" ? "no answer within 10 seconds" : error.message,
        retryAfter: undefined
      })
    })
  )

const Deliver = Effect.fnUntraced(function* (
  { body, id, url }: { readonly id: string; readonly url: string; readonly body: string },
  job: { readonly attempt: number }
) {
  const webhooks = yield* Webhooks
  const { isDelivered, result, retryAfter } = yield* post(url, id, body)
  if (isDelivered) return yield* webhooks.Record({ id, status: "delivered", result })
  // A dead endpoint is the tenant's problem, and needs no operator. So the history says "failed", but the job
  // succeeds.
  if (job.attempt >= maxAttempts) return yield* webhooks.Record({ id, status: "failed", result })

  yield* webhooks.Record({ id, status: "pending", result })
  const waitMillis = toWaitMillis(retryAfter, yield* Clock.currentTimeMillis)
  if (waitMillis === undefined) return yield* new NotDelivered({ message: result })
  return yield* new StateMachine.RetryAfter({ message: result, after: waitMillis })
})

export const Sender = Webhooks.layerJobs(
  { Deliver },
  {
    concurrency: { Deliver: 200 },
    lanes: { Deliver: ({ tenant }) => ({ key: tenant, limit: 4, perSecond: 10 }) }
  }
)
