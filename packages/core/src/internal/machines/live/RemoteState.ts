/**
 * Implements `state()` for remote clients: how a node sends the whole state, and how the client receives it.
 *
 * The state is sent as a sequence of _items_, each with up to 64 KiB of its encoding:
 *
 * 1. The client sends the built-in query for the state, and the node answers with the first item. If that is
 *    also the last, the client is done.
 * 2. Otherwise the client subscribes to the state, at any node. That node sends its own state from the
 *    beginning, as soon as it has applied as much of the log as the node that answered the query.
 *
 * An item is encoded only when the client is ready for it. So a slow client costs the node a reference to an
 * immutable state, and not an encoded copy. After a lost connection the client drops its items and begins
 * again, because the next node may have a different state.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as BinaryCodec from "../../../BinaryCodec.ts"
import type { Channel } from "../sessions/Channel.ts"
import type { AppliedState, StateAt } from "../model/AppliedState.ts"
import type { Subscription } from "../model/Handler.ts"
import type { Decoder } from "../state/StateDecoder.ts"
import * as RemoteStreams from "./RemoteStreams.ts"
import type { Machine } from "../definition/Machine.ts"
import * as Versions from "../definition/Versions.ts"

/**
 * One piece of the encoded state after the log entry at `index`. `version` is the version of the state
 * machine whose Schema has encoded it.
 */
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

/** The most `bytes` in one item. */
const maxPieceBytes = 64 * 1024

/**
 * The answer to the query for the state. If it is not the last item, the client gets all items from
 * {@link openState}.
 */
export const firstItem = (applied: AppliedState, machine: Machine): Uint8Array =>
  encodeItems(stateAtLastEntry(applied), machine).next().value!

/**
 * Serves the items of one state. There is no item until this node has applied the entry at `index`. The state
 * at the first call of `next` after that is the one that is sent, whatever changes later.
 */
export const openState = (
  applied: AppliedState,
  machine: Machine,
  index: number,
  onReady: () => void
): Subscription => {
  /** The remaining items; `undefined` until the state has been chosen. */
  let items: Iterator<Uint8Array, void> | undefined
  const stopWaiting = applied.onReached(index, onReady)
  return {
    next: () => {
      if (applied.appliedIndex >= index) items ??= encodeItems(stateAtLastEntry(applied), machine)
      return items?.next().value ?? undefined
    },
    close: stopWaiting
  }
}

/**
 * The current state, labelled with the index of the last applied entry. The index of the last change could
 * not be compared between nodes, because a node that has restored a snapshot does not know it.
 */
const stateAtLastEntry = ({ appliedIndex, state, version }: AppliedState) => ({
  index: appliedIndex,
  state,
  version
})

function* encodeItems(
  { index, state, version }: StateAt<unknown>,
  machine: Machine
): Generator<Uint8Array, void> {
  let isFirst = true
  /**
   * Each piece is held back until the next one is known, because its item must say whether it is the last.
   */
  let heldPiece: Uint8Array | undefined
  const encode = (bytes: Uint8Array, isLast: boolean) =>
    item.encode({ index, version, isFirst, isLast, bytes })
  for (const chunk of Versions.stateCodec(machine, version).encode(state)) {
    for (let offset = 0; offset < chunk.byteLength; offset += maxPieceBytes) {
      if (heldPiece !== undefined) {
        yield encode(heldPiece, false)
        isFirst = false
      }
      heldPiece = chunk.subarray(offset, offset + maxPieceBytes)
    }
  }
  // The encoding of a state is never empty.
  yield encode(heldPiece!, true)
}

// --- the client ---------------------------------------------------------------------------------------

/**
 * Returns the state, given the `answer` to the query for it, and subscribes to it if the answer is
 * incomplete. Other fibers run between the steps of decoding. It dies if this client's Schema does not accept
 * the state.
 */
export const receive = Effect.fnUntraced(function* (machine: Machine, channel: Channel, answer: Uint8Array) {
  /** Replaced at each first item. */
  let decoder: Decoder<unknown>
  /** Returns the state if this is its last item, and otherwise `undefined`. */
  const addItem = Effect.fnUntraced(function* (encoded: Uint8Array) {
    const piece = item.decode(encoded)
    // If the cluster runs a newer version than this client knows, try the client's newest Schema.
    const version = Math.min(piece.version, machine.version)
    // After a lost connection, the next node begins again with a first item.
    if (piece.isFirst) decoder = Versions.stateCodec(machine, version).decoder()
    decoder.add(piece.bytes)
    while (decoder.step()) yield* Effect.yieldNow
    if (piece.isLast) return { index: piece.index, version, state: decoder.finish() }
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
  // If the cluster runs an older version than this client, the state is migrated here.
  return Versions.stateOf(machine, Option.getOrThrow(received))
})
