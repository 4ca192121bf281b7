/**
 * Reads the entry of a key for `GET /kv/{key}`. Each response gets its own copy of the value, so many
 * requests for a large value could exhaust the node's memory. A large value is therefore copied only after
 * the HTTP server has reserved memory for it. If the server has none left, the request fails with 503.
 */
import type { Consistency } from "@effect-raft/core/StateMachine"
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import type { KvMachine, KvState } from "../../KvMachine.ts"
import * as Rules from "../auth/Rules.ts"
import type { Entry } from "../store/Entry.ts"
import * as KvKey from "../store/KvKey.ts"
import * as Authentication from "./Authentication.ts"
import * as Failures from "./Failures.ts"

type Node = (typeof KvMachine.Node)["Service"]

/** A value of up to this size is copied without reserving memory. */
export const largeValueBytes = 16 * 1024

/** The result of the first read of a key: its entry, or only the size in bytes if the value is large. */
type Lookup = Option.Option<Entry> | number

/**
 * Returns a copy of the key's entry, if the request's caller may read it. Memory cannot be reserved during a
 * read of the state, which is synchronous. So a large value takes two reads: one for its size, and one to
 * copy it.
 */
export const get = (
  node: Node,
  key: string,
  options: { readonly consistency?: Consistency }
): Effect.Effect<Option.Option<Entry>, ReturnType<typeof Failures.ofRead>> => {
  const problem = KvKey.validate(key)
  if (problem !== undefined) return Effect.fail(Failures.badRequest("path", problem))
  const lookUp = (state: KvState): Lookup => {
    const stored = state.get(key)
    if (stored !== undefined && stored.value.byteLength > largeValueBytes) return stored.value.byteLength
    return copyOf(stored)
  }
  return Effect.flatMap(readIfAllowed(node, key, lookUp, options), (found) =>
    typeof found === "number" ? getLarge(node, key, found) : Effect.succeed(found)
  )
}

/**
 * Reserves `valueBytes`, and reads the key again. If it was written in the meantime, this returns the newer
 * entry, whose size may differ from the reservation.
 */
const getLarge = Effect.fnUntraced(function* (node: Node, key: string, valueBytes: number) {
  const reserve = yield* NodeHttp.ReserveBytes
  const isReserved = yield* reserve(valueBytes)
  if (!isReserved)
    return yield* Effect.fail(Failures.noMemory("this node has no memory for the value right now"))
  // A stale read is enough, because the node's state is at least as recent as in the first read, which had
  // the requested consistency.
  return yield* readIfAllowed(node, key, (state) => copyOf(state.get(key)), { consistency: "stale" })
})

/** Runs `f` on the node's state, if the request's caller may read the key. */
const readIfAllowed = <A>(
  node: Node,
  key: string,
  f: (state: KvState) => A,
  options: { readonly consistency?: Consistency }
) =>
  Effect.mapError(
    Authentication.read(node, (state, caller) => Rules.readKey(state, { key }, caller), f, options),
    Failures.ofRead
  )

const copyOf = (entry: Entry | undefined): Option.Option<Entry> =>
  entry === undefined ? Option.none() : Option.some({ ...entry, value: new Uint8Array(entry.value) })
