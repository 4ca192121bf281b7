/** Writes keys one after the other, and checks that a cluster has every acknowledged write. */
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Http from "./Http.ts"

/** The acknowledged revision of each key. */
export type Acknowledged = Map<string, number>

/** Writes a key at each URL in turn, until it is interrupted. */
export const writeForever = Effect.fnUntraced(function* (
  urls: ReadonlyArray<string>,
  into: Acknowledged,
  put: typeof Http.put = Http.put
) {
  for (let count = 0; ; count++) {
    const key = `loop-${count}`
    into.set(key, yield* put(urls[count % urls.length]!, key, `value of ${key}`))
  }
})

export const expectAll = Effect.fnUntraced(function* (url: string, acknowledged: Acknowledged) {
  yield* Http.awaitReady(url)
  for (const [key, revision] of acknowledged) {
    const answer = yield* Http.request("GET", `${url}/kv/${key}`)
    expect([answer.text, answer.etag], `${key} at ${url}`).toEqual([`value of ${key}`, `"${revision}"`])
  }
})
