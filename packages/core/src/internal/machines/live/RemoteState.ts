/**
 * `state()` for remote clients: how a node sends the whole state, and how the client receives it.
 *
 * A state is sent in chunks, each encoded when the client has credit for it. So a slow client costs a
 * reference to an immutable state, and not a copy. After a lost connection the client drops the chunks and
 * begins again, because the next node has another state.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as BinaryCodec from "../../../BinaryCodec.ts"
import type { Channel } from "../sessions/Channel.ts"
import type { AppliedState, StateAt } from "../model/AppliedState.ts"
import type { Subscription } from "../model/Handler.ts"
import type { Decoder } from "../state/StateCodec.ts"
import * as RemoteStreams from "./RemoteStreams.ts"
import type { Machine } from "../definition/Machine.ts"
import * as Versions from "../definition/Versions.ts"

/** One chunk of the encoded state after the entry at `index`. */
export const item = BinaryCodec.fromSchema(
  Schema.Struct({
    index: Schema.Natural,
    version: Schema.Natural,
    isFirst: Schema.Boolean,
    isLast: Schema.Boolean,
    bytes: Schema.Uint8Array
  })
)

// --- the node -----------------------------------------------------------------------------------------

const maxItemBytes = 64 * 1024

function* encodeItems(
  { index, state, version }: StateAt<unknown>,
  machine: Machine
): Generator<Uint8Array, void> {
  let isFirst = true
  let held: Uint8Array | undefined
  const encode = (bytes: Uint8Array, isLast: boolean) =>
    item.encode({ index, version, isFirst, isLast, bytes })
  for (const chunk of Versions.stateCodec(machine, version).encode(state))
    for (let at = 0; at < chunk.byteLength; at += maxItemBytes) {
      if (held !== undefined) {
        yield encode(held, false)
        isFirst = false
      }
      held = chunk.subarray(at, at + maxItemBytes)
    }
  yield encode(held!, true)
}

/**
 * The current state, with the index of the last entry instead of the last change. Every node reaches that
 * index, also one that was restored after the last change.
 */
const stateAtLastEntry = ({ appliedIndex, state, version }: AppliedState) => ({
  index: appliedIndex,
  state,
  version
})

/**
 * The answer to the query for the state: the first item. If more follow, the client gets them from
 * {@link openState}.
 */
export const firstItem = (applied: AppliedState, machine: Machine): Uint8Array =>
  encodeItems(stateAtLastEntry(applied), machine).next().value!

/** Serves one state, as soon as this node has applied the entry at `index`. */
export const openState = (
  applied: AppliedState,
  machine: Machine,
  index: number,
  onReady: () => void
): Subscription => {
  let items: Iterator<Uint8Array, void> | undefined
  return {
    next: () => {
      if (applied.appliedIndex >= index) items ??= encodeItems(stateAtLastEntry(applied), machine)
      return items?.next().value ?? undefined
    },
    close: applied.onReached(index, onReady)
  }
}

// --- the client ---------------------------------------------------------------------------------------

/**
 * Decodes the state, given the answer to its query. A large state follows in a stream, from any node that has
 * applied as much as the one that answered. Other fibers run between the steps of decoding.
 */
export const receive = Effect.fnUntraced(function* (machine: Machine, channel: Channel, answer: Uint8Array) {
  let decoder: Decoder<unknown>
  const addItem = Effect.fnUntraced(function* (encoded: Uint8Array) {
    const chunk = item.decode(encoded)
    // The state of a newer version is readable if this client's Schema accepts it.
    const version = Math.min(chunk.version, machine.version)
    // After a lost connection, the next node begins again with a first chunk.
    if (chunk.isFirst) decoder = Versions.stateCodec(machine, version).decoder()
    decoder.add(chunk.bytes)
    while (decoder.step()) yield* Effect.yieldNow
    if (chunk.isLast) return { index: chunk.index, version, state: decoder.finish() }
    yield* Effect.yieldNow
    return undefined
  })

  const { index, isLast } = item.decode(answer)
  const items = isLast
    ? Stream.succeed(answer)
    : channel.subscribe({ request: () => RemoteStreams.request.encode({ _tag: "State", index }) })
  const received = yield* items.pipe(
    Stream.mapEffect(addItem),
    Stream.filter((state) => state !== undefined),
    Stream.runHead
  )
  return Versions.stateOf(machine, Option.getOrThrow(received))
})
