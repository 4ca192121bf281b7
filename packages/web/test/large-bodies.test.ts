/**
 * Tests that the HTTP handler of a command waits for a _time slice_, a short share of the event loop, before
 * it parses a large body. Twenty bodies of nested brackets that were parsed without a pause would block the
 * event loop for longer than an election timeout.
 *
 * The handler is called directly. The state machine is a stub, and so is the wait, which is only counted.
 */
import * as Caller from "@effect-raft/core/Caller"
import { expect, it } from "@effect/vitest"
import { Effect } from "effect"
import { HttpServerRequest } from "effect/http"
import * as Admission from "../src/internal/Admission.ts"
import * as HttpHandlers from "../src/internal/HttpHandlers.ts"
import type * as WebCalls from "../src/internal/WebCalls.ts"

// A body counts as large above 16 KiB. Above 1 MiB it gets 413, and otherwise 400, because it is not JSON.
it.effect.each([
  { bytes: 1000, status: 400, slices: 0 },
  { bytes: 100_000, status: 400, slices: 1 },
  { bytes: 1_100_000, status: 413, slices: 1 }
])("a body of $bytes bytes waits for $slices time slices, and then gets $status", ({ bytes, ...expected }) =>
  Effect.gen(function* () {
    let slices = 0
    const admission = Admission.make({
      caller: () => Effect.die("unused"),
      origins: undefined,
      limits: Admission.defaultLimits,
      maxAgeMillis: 1000,
      scope: yield* Effect.scope,
      // Subscribers wait in this queue. A body must not use it, or pages would wait behind large bodies.
      awaitSlice: Effect.die("the queue of the subscribers"),
      awaitBodySlice: Effect.sync(() => {
        slices++
      })
    })
    const service = { Add: () => Effect.void } as unknown as WebCalls.Service
    const { Add } = HttpHandlers.make({ commands: { Add: {} } }, service, admission)
    const headers = { "content-type": "application/json" }
    const request = new Request("http://notes/Add", { method: "POST", headers, body: "[".repeat(bytes) })
    const error = yield* Effect.flip(Add!(Caller.web(null))).pipe(
      Effect.provideService(HttpServerRequest.HttpServerRequest, HttpServerRequest.fromWeb(request)),
      Effect.provideService(HttpServerRequest.ParsedSearchParams, {})
    )
    expect({ ...(error as object), slices }).toMatchObject(expected)
  })
)
