/**
 * The shape of a case of `ServiceSuite.ts`, and the helpers that the cases of several subjects share.
 */
import { specificOf } from "@effect-raft/core/RaftError"
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type { Kv } from "../../../src/Kv.ts"
import type { KvError } from "../../../src/KvError.ts"
import * as Txn from "../../../src/Txn.ts"

export type Store = Kv["Service"]

const encoder = new TextEncoder()
export const decoder = new TextDecoder()
export const bytes = (text: string): Uint8Array => encoder.encode(text)
/** Entries as `[key, text of the value]`, which is easy to compare. */
export const pairs = (entries: ReadonlyArray<{ readonly key: string; readonly value: Uint8Array }>) =>
  entries.map(({ key, value }) => [key, decoder.decode(value)] as const)

/** Runs a call that should fail, and returns the tag of its most specific reason, and its message. */
export const failureOf = (call: Effect.Effect<unknown, KvError>) =>
  Effect.match(call, {
    onFailure: ({ message, reason }) => ({ tag: specificOf(reason)._tag, message }),
    onSuccess: () => ({ tag: "None", message: "the call has succeeded" })
  })

/** Asserts that each call fails with this reason, and with a message that contains `text`. */
export const assertRefused = Effect.fnUntraced(function* (
  reason: string,
  text: string,
  calls: ReadonlyArray<Effect.Effect<unknown, KvError>>
) {
  for (const call of calls) {
    const { message, tag } = yield* failureOf(call)
    assert.strictEqual(tag, reason)
    assert.include(message, text)
  }
})

/** A lease id is a signed 64-bit integer other than 0. */
export const minLeaseId = -(2n ** 63n)
export const maxLeaseId = 2n ** 63n - 1n

/** Writes the texts in one transaction, and so in one revision. */
export const putAll = (kv: Store, texts: Readonly<Record<string, string>>) =>
  kv.txn({ then: Object.entries(texts).map(([key, text]) => Txn.put(key, bytes(text))) })

export interface Case {
  readonly name: string
  readonly program: (kv: Store) => Effect.Effect<void, KvError>
}
