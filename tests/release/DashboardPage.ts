/** Sends a node the requests that its dashboard's page sends, for `upgrade.e2e.test.ts`. */
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import * as HttpClient from "effect/http/HttpClient"
import * as HttpClientResponse from "effect/http/HttpClientResponse"
import type { Activity, Frame } from "@effect-raft/dashboard/internal/Contract"
import type { ScheduledItem } from "@effect-raft/core/RaftNode"

/** `pageHeaders` are those that the page adds to each request, which depends on its release. */
export const open = (url: string, pageHeaders: Readonly<Record<string, string>>) => {
  const send = (path: string, init: RequestInit = {}) => {
    const browserHeaders = { "content-type": "application/json", "sec-fetch-site": "same-origin" }
    return Effect.promise(() =>
      fetch(url + path, { ...init, headers: { ...browserHeaders, ...pageHeaders } })
    )
  }
  const request = Effect.fnUntraced(function* <A>(path: string, init?: RequestInit) {
    const response = yield* send(path, init)
    const text = yield* Effect.promise(() => response.text())
    expect(response.status, `${path}: ${text}`).toBe(200)
    return JSON.parse(text) as A
  })
  const post = (path: string, body: object) =>
    request<unknown>(path, { method: "POST", body: JSON.stringify(body) })

  /** Waits until the page's stream of events shows all nodes as up, which needs their reports. */
  const awaitAllUp = HttpClientResponse.stream(HttpClient.get(`${url}/events`)).pipe(
    Stream.decodeText,
    Stream.splitLines,
    Stream.filter((line) => line.startsWith("data: ")),
    Stream.map((line) => JSON.parse(line.slice("data: ".length)) as Partial<Frame>),
    Stream.filter(({ nodes }) => nodes?.length === 3 && nodes.every(({ state }) => state === "up")),
    Stream.runHead,
    Effect.flatMap(Effect.fromOption),
    Effect.provide(FetchHttpClient.layer)
  )

  /** Reads what the page shows of the nodes, the methods, the activity and a schedule that has an item. */
  const expectAllViews = Effect.fnUntraced(function* (leader: string) {
    yield* awaitAllUp
    yield* request("/call/methods")
    // If the leader refused the forwarded request, the follower would answer with its own activity.
    expect((yield* request<Activity>("/leader/activity")).nodeId).toBe(leader)
    const { items } = yield* request<{ items: ReadonlyArray<ScheduledItem> }>("/leader/schedule")
    const { id } = items[0]!
    expect(yield* request(`/schedule/item?${new URLSearchParams({ id })}`)).toMatchObject({ item: { id } })
  })

  return { expectAllViews, post, send }
}
