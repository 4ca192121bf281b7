/** Reads a value for a request to this node, with a bound on the memory of all copies. */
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

/** Smaller values are copied at once. */
export const largeValueBytes = 16 * 1024

export const get = (
  node: Node,
  key: string,
  options: { readonly consistency?: Consistency }
): Effect.Effect<Option.Option<Entry>, ReturnType<typeof Failures.ofRead>> => {
  const detail = KvKey.validate(key)
  if (detail !== undefined) return Effect.fail(Failures.badRequest("path", detail))
  const small = (state: KvState) => {
    const stored = state.get(key)
    if (stored === undefined) return Option.none()
    return stored.value.byteLength > largeValueBytes ? stored.value.byteLength : copyOf(stored)
  }
  return Effect.flatMap(read(node, key, small, options), (found) =>
    typeof found === "number" ? getLarge(node, key, found) : Effect.succeed(found)
  )
}

const read = <A>(
  node: Node,
  key: string,
  f: (state: KvState) => A,
  options: { readonly consistency?: Consistency }
) =>
  Effect.mapError(
    Authentication.read(node, (state, caller) => Rules.readKey(state, { key }, caller), f, options),
    Failures.ofRead
  )

/**
 * Copies a value of about this size from the current state, which is at least as recent as that of the read
 * before.
 */
const getLarge = Effect.fnUntraced(function* (node: Node, key: string, bytes: number) {
  const reserve = yield* NodeHttp.ReserveBytes
  if (!(yield* reserve(bytes)))
    return yield* Effect.fail(Failures.noMemory("this node has no memory for the value right now"))
  const copy = (state: KvState) => Option.flatMap(Option.fromUndefinedOr(state.get(key)), copyOf)
  return yield* read(node, key, copy, { consistency: "stale" })
})

const copyOf = (entry: Entry): Option.Option<Entry> =>
  Option.some({ ...entry, value: new Uint8Array(entry.value) })
