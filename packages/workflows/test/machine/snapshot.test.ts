/** Snapshots of the cluster's state. */
import type { ApplyMeta } from "@effect-raft/core/StateMachine"
import * as Bytes from "effect/Bytes"
import { assert, describe, it } from "vitest"
import { structure } from "../../src/internal/machine/ClusterSnapshot.ts"
import { ClusterState } from "../../src/internal/machine/ClusterState.ts"
import * as EncodedMessage from "../../src/internal/storage/EncodedMessage.ts"
import { acknowledge, address, chunk, exit, interrupt, request } from "../support/Messages.ts"
import { limits, metaAt } from "../support/Meta.ts"

/** A state with each kind of record. */
const filled = () => {
  const state = new ClusterState()
  let index = 0
  const next = (): ApplyMeta => metaAt(1000 * ++index, index)
  for (const runner of ["one:1", "two:2"]) {
    state.runners.register({ address: runner, runner, isHealthy: true, ttlMillis: 1e6 }, next())
    state.locks.acquire(runner, [`default:${index}`], 1e6, next())
  }
  const requests = Array.from({ length: 200 }, (_, i) => request(address(`entity ${i}`)))
  requests.forEach((one, i) =>
    state.messages.save(
      EncodedMessage.toRequest(one, i % 3 === 0 ? `key ${i}` : null, i % 2 === 0 ? 1000 * i : null),
      limits,
      next()
    )
  )
  const [first, second, third, fourth] = requests as [(typeof requests)[0], ...typeof requests]
  const part = chunk(first, 0)
  state.messages.reply([EncodedMessage.toReply(part)], null, next())
  for (const signal of [acknowledge(first, part.id), interrupt(second!)])
    if (signal._tag !== "Request") state.messages.signal(EncodedMessage.toSignal(signal), next())
  for (const one of [fourth!, third!, second!])
    state.messages.reply([EncodedMessage.toReply(exit(one))], null, next())
  state.messages.reset(third!.requestId, null, next())
  return state
}

const restore = (bytes: Uint8Array, chunkBytes: number) => {
  const restoring = structure.restore({ index: 0, version: 0 })
  for (let at = 0; at < bytes.byteLength; at += chunkBytes) restoring.add(bytes.subarray(at, at + chunkBytes))
  return restoring.finish(new ClusterState())
}

describe("a snapshot", () => {
  const bytesOf = (state: ClusterState) => Bytes.concat(Array.from(structure.snapshot(state)))

  it.each([1, 3, 4, 5, 1000, 1e9])("restores the same state from chunks of %i bytes", (chunkBytes) => {
    const state = filled()
    const restored = restore(bytesOf(state), chunkBytes)
    assert.deepStrictEqual(restored.records(), state.records())
    // Nodes compare their snapshots, and what a command deletes depends on the order of the indexes.
    for (const one of [state, restored]) assert.strictEqual(one.messages.deleteFinished("Counter", 1e9, 1), 1)
    assert.deepStrictEqual(restored.records(), state.records())
  })

  it("restores the position of an interrupt, by which the runner learns of it", () => {
    const state = filled()
    const shards = ["default:1"]
    const one = request()
    state.messages.save(EncodedMessage.toRequest(one, null, null), limits, metaAt(1, 1000))
    const signal = interrupt(one)
    if (signal._tag !== "Request") state.messages.signal(EncodedMessage.toSignal(signal), metaAt(1, 1001))
    const restored = restore(bytesOf(state), 1000)
    assert.deepStrictEqual(
      [state, restored].map(({ messages }) => messages.lastPosition(shards)),
      [1001, 1001]
    )
  })

  it("does not contain the commands that are applied before it is encoded", () => {
    const state = filled()
    const before = bytesOf(state)
    const snapshot = structure.snapshot(state)
    state.locks.releaseAll("one:1")
    state.messages.deleteEntity("Counter", "entity 7")
    assert.deepStrictEqual(Bytes.concat(Array.from(snapshot)), before)
  })

  it("is refused if its end is missing", () => {
    const bytes = bytesOf(filled())
    for (const missing of [1, 4, 5, 100])
      assert.throws(() => restore(bytes.subarray(0, -missing), 1000), /incomplete/)
  })
})
