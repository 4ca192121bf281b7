/**
 * Checks that a cluster loses no acknowledged write. A test forks `writeForever` while it disturbs the
 * cluster, for example by killing a node, and afterwards calls `expectAll`. Both use the HTTP API of the
 * key-value store.
 */
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Http from "./Http.ts"

/** The keys whose writes the cluster has acknowledged, each with the revision that it returned. */
export type Acknowledged = Map<string, number>

const valueOf = (key: string) => `value of ${key}`

/**
 * Writes one new key after another, taking turns among the nodes at `urls`, and records each acknowledged
 * write. Runs until it is interrupted or a write fails. To keep writing while the leader fails, pass
 * `Http.putDuringFault` as `put`.
 */
export const writeForever = Effect.fnUntraced(function* (
  urls: ReadonlyArray<string>,
  acknowledged: Acknowledged,
  put: typeof Http.put = Http.put
) {
  for (let count = 0; ; count++) {
    const key = `loop-${count}`
    const url = urls[count % urls.length]!
    const revision = yield* put(url, key, valueOf(key))
    acknowledged.set(key, revision)
  }
})

/**
 * Waits until the node at `url` is ready, and asserts that it returns each acknowledged key with the value
 * that `writeForever` gave it, and with its revision as the ETag.
 */
export const expectAll = Effect.fnUntraced(function* (url: string, acknowledged: Acknowledged) {
  yield* Http.awaitReady(url)
  for (const [key, revision] of acknowledged) {
    const answer = yield* Http.request("GET", `${url}/kv/${key}`)
    expect([answer.text, answer.etag], `${key} at ${url}`).toEqual([valueOf(key), `"${revision}"`])
  }
})
