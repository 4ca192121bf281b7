/**
 * Twenty bodies of nested brackets that are parsed in one go block the event loop for longer than an election
 * timeout.
 */
import * as Caller from "@effect-raft/core/Caller"
import { expect, it } from "@effect/vitest"
import { Effect } from "effect"
import { HttpServerRequest } from "effect/http"
import * as Admission from "../src/internal/Admission.ts"
import * as HttpHandlers from "../src/internal/HttpHandlers.ts"
import type * as WebCalls from "../src/internal/WebCalls.ts"

it.effect.each([
  { bytes: 1000, status: 400, slices: 0 },
  { bytes: 100_000, status: 400, slices: 1 },
  { bytes: 1_100_000, status: 413, slices: 1 }
])("a body of $bytes bytes waits for $slices time slices before it is examined", ({ bytes, ...expected }) =>
  Effect.gen(function* () {
    let slices = 0
    const admission = Admission.make({
      caller: () => Effect.die("unused"),
      origins: undefined,
      limits: Admission.defaultLimits,
      maxAgeMillis: 1000,
      scope: yield* Effect.scope,
      awaitSlice: Effect.die("the queue of the subscribers"),
      awaitBodySlice: Effect.sync(() => slices++)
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
