/** The store on a node in this process. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import { type Access, writeWith } from "./Access.ts"
import * as KvError from "../KvError.ts"
import type { KvMachine } from "../KvMachine.ts"
import type { Entry } from "./store/Entry.ts"

/** The functions of a node that the service needs. */
export type LocalNode = Pick<(typeof KvMachine.Raft)["Service"], "propose" | "read" | "subscribe">

/**
 * Reserves memory for a large value before a node in this process copies it. Succeeds with `false` if there is none. A server provides
 * it to the requests of its clients, which could otherwise ask for any number of copies.
 */
export const ReserveValueBytes = Context.Reference<(bytes: number) => Effect.Effect<boolean>>(
  "@effect-raft/kv/ReserveValueBytes",
  { defaultValue: () => () => Effect.succeed(true) }
)

/** Smaller values are copied at once. */
export const largeValueBytes = 16 * 1024

export const make = (node: LocalNode, maxValueBytes: number): Access => ({
  maxValueBytes,
  read: (key, consistency) =>
    Effect.matchEffect(
      node.read(
        (view) => {
          const stored = view.get(key)
          if (stored === undefined) return Option.none()
          return stored.value.byteLength > largeValueBytes ? stored.value.byteLength : copyOf(stored)
        },
        { consistency }
      ),
      {
        onSuccess: (found) =>
          typeof found === "number" ? readLarge(node, key, found) : Effect.succeed(found),
        onFailure: (error) => Effect.fail(KvError.fromRead(error))
      }
    ),
  range: ({ revision, ...request }, consistency) =>
    Effect.mapError(
      node.read((view) => view.range(request, revision), { consistency }),
      KvError.fromRead
    ),
  revision: Effect.mapError(
    node.read(({ revision }) => revision),
    KvError.fromRead
  ),
  subscribe: (request) =>
    Stream.mapError(
      Stream.suspend(() => node.subscribe(request())),
      KvError.fromRead
    ),
  write: writeWith(node.propose)
})

/** Copies a value of about this size from the present state, which is at least as recent as that of the read before. */
const readLarge = (
  node: LocalNode,
  key: string,
  bytes: number
): Effect.Effect<Option.Option<Entry>, KvError.KvError> =>
  Effect.flatMap(ReserveValueBytes, (reserve) =>
    Effect.flatMap(reserve(bytes), (isReserved) =>
      isReserved
        ? Effect.mapError(
            node.read((view) => Option.flatMap(Option.fromUndefinedOr(view.get(key)), copyOf), {
              consistency: "stale"
            }),
            KvError.fromRead
          )
        : noMemory
    )
  )

const noMemory = Effect.fail(
  KvError.because(new KvError.Unavailable({ detail: "this node has no memory for the value now" }))
)

/** A copy, because the caller may change it. */
const copyOf = (entry: Entry): Option.Option<Entry> =>
  Option.some({ ...entry, value: new Uint8Array(entry.value) })
