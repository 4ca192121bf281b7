/**
 * Writes and restores snapshots of `ClusterState`, the state behind Effect's cluster, by calling
 * `ClusterSnapshot` directly. There is no Raft node.
 *
 * The state holds _requests_ to entities, their replies, and their _signals_: the interrupts and
 * acknowledgements that a client sends for a running request. The _delivery index_ of a request or signal is
 * the log index at which it became available. `support/Messages.ts` builds these messages; by default they
 * are for the entity type "Counter" on the shard "default:1".
 */
import type { ApplyMeta } from "@effect-raft/core/StateMachine"
import * as Bytes from "effect/Bytes"
import { assert, describe, it } from "vitest"
import { structure } from "../../src/internal/machine/ClusterSnapshot.ts"
import { ClusterState } from "../../src/internal/machine/ClusterState.ts"
import * as EncodedMessage from "../../src/internal/storage/EncodedMessage.ts"
import { acknowledge, address, chunk, finalReply, interrupt, request } from "../support/Messages.ts"
import { generousLimits, metaAt } from "../support/Meta.ts"

/** Saves an interrupt or an acknowledgement. */
const saveSignal = (state: ClusterState, signal: ReturnType<typeof interrupt>, meta: ApplyMeta) => {
  // This check only narrows the type.
  if (signal._tag !== "Request") state.messages.signal(EncodedMessage.toSignal(signal), meta)
}

/** A state with two runners, their shard locks, and 200 requests in various conditions. */
const makeFilledState = () => {
  const state = new ClusterState()
  let index = 0
  /** The metadata of the next command, which comes a second after the previous one. */
  const nextMeta = (): ApplyMeta => {
    index += 1
    return metaAt(1000 * index, index)
  }

  for (const runner of ["one:1", "two:2"]) {
    state.runners.register({ address: runner, runner, isHealthy: true, ttlMillis: 1e6 }, nextMeta())
    state.locks.acquire(runner, [`default:${index}`], 1e6, nextMeta())
  }

  const requests = Array.from({ length: 200 }, (_, i) => request(address(`entity ${i}`)))
  for (const [i, message] of requests.entries()) {
    const primaryKey = i % 3 === 0 ? `key ${i}` : null
    const deliverAtMillis = i % 2 === 0 ? 1000 * i : null
    state.messages.save(
      EncodedMessage.toRequest(message, primaryKey, deliverAtMillis),
      generousLimits,
      nextMeta()
    )
  }

  // The first request streams its reply, and the client acknowledges a chunk. The second is interrupted.
  const [first, second, third, fourth] = requests
  const firstChunk = chunk(first!, 0)
  state.messages.reply([EncodedMessage.toReply(firstChunk)], null, nextMeta())
  saveSignal(state, acknowledge(first!, firstChunk.id), nextMeta())
  saveSignal(state, interrupt(second!), nextMeta())

  // Three requests finish in the reverse of the order in which they were saved, and one is opened again.
  for (const message of [fourth!, third!, second!])
    state.messages.reply([EncodedMessage.toReply(finalReply(message))], null, nextMeta())
  state.messages.reset(third!.requestId, null, nextMeta())
  return state
}

/** The bytes of a snapshot of this state. */
const bytesOf = (state: ClusterState) => Bytes.concat(Array.from(structure.snapshot(state)))

/** Restores a snapshot whose bytes arrive in pieces of `pieceBytes`. */
const restore = (bytes: Uint8Array, pieceBytes: number) => {
  const restoring = structure.restore({ index: 0, version: 0 })
  for (let offset = 0; offset < bytes.byteLength; offset += pieceBytes)
    restoring.add(bytes.subarray(offset, offset + pieceBytes))
  return restoring.finish(new ClusterState())
}

describe("a snapshot", () => {
  // Each record has a header of 4 bytes, which the small sizes split in different ways. The largest size
  // delivers the whole snapshot at once.
  it.each([1, 3, 4, 5, 1000, 1e9])("restores the same state from pieces of %i bytes", (pieceBytes) => {
    const original = makeFilledState()
    const restored = restore(bytesOf(original), pieceBytes)
    assert.deepStrictEqual(restored.records(), original.records())

    // The indexes are rebuilt, and their order decides what a command deletes. Asked to delete one of the two
    // finished requests, both states must choose the same, or the nodes would diverge.
    for (const state of [original, restored])
      assert.strictEqual(state.messages.deleteFinished("Counter", 1e9, 1), 1)
    assert.deepStrictEqual(restored.records(), original.records())
  })

  // A runner learns of a new message because the last delivery index of its shards rises.
  it("restores the last delivery index of a shard whose latest message is an interrupt", () => {
    const original = makeFilledState()
    // This index is above those of all commands that have filled the state.
    const requestIndex = 1000
    const interruptIndex = requestIndex + 1
    const message = request()
    original.messages.save(
      EncodedMessage.toRequest(message, null, null),
      generousLimits,
      metaAt(1, requestIndex)
    )
    saveSignal(original, interrupt(message), metaAt(1, interruptIndex))

    const restored = restore(bytesOf(original), 1000)
    assert.strictEqual(original.messages.lastPosition(["default:1"]), interruptIndex)
    assert.strictEqual(restored.messages.lastPosition(["default:1"]), interruptIndex)
  })

  it("is not changed by commands that are applied after it was taken, but before it is encoded", () => {
    const state = makeFilledState()
    const before = bytesOf(state)
    // The snapshot is encoded only when it is iterated, in the last line.
    const snapshot = structure.snapshot(state)
    state.locks.releaseAll("one:1")
    state.messages.deleteEntity("Counter", "entity 7")
    assert.deepStrictEqual(Bytes.concat(Array.from(snapshot)), before)
  })

  it("is refused if its end is missing", () => {
    const bytes = bytesOf(makeFilledState())
    // The last 4 bytes mark the end. These cuts remove a part of that marker, all of it, and more.
    for (const missingBytes of [1, 4, 5, 100])
      assert.throws(() => restore(bytes.subarray(0, -missingBytes), 1000), /incomplete/)
  })
})
