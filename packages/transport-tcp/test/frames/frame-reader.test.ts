/** Frames are the same in chunks of any size, and use no more memory than they need. */
import { makeRng } from "@effect-raft/testing/Faults"
import type { RaftMessage } from "@effect-raft/core/internal/raft/model/RaftMessage"
import { Term } from "@effect-raft/core/internal/raft/model/Term"
import { FrameReader, MalformedFrame } from "../../src/internal/frames/FrameReader.ts"
import * as MessageFrame from "../../src/internal/frames/MessageFrame.ts"
import { assert, describe, it } from "@effect/vitest"
import { decode, encode, show, vote } from "../support/Frames.ts"
import { scaled } from "../../../../tools/vitest/Scale.ts"

/** A message with one command of this size. */
const forwarding = (command: Uint8Array): RaftMessage => ({
  _tag: "ForwardProposal",
  term: Term.make(1),
  requestId: 1,
  kind: "Command",
  machine: 1,
  payload: command
})

describe("FrameReader", () => {
  it("does not overwrite blocks that are kept, large or small", () => {
    const payloads = [10, 70_000, 3, 40_000, 200_000, 0, 65_536].map((size, at) => Buffer.alloc(size, at + 1))
    const sent = payloads.map((payload) => forwarding(new Uint8Array(payload)))
    const bytes = encode([...sent, vote, ...sent])
    const everyChunk = (size: number) =>
      Array.from({ length: Math.floor(bytes.byteLength / size) }, (_, at) => (at + 1) * size)
    for (const size of [1000, 33_000, 65_536]) {
      assert.deepStrictEqual(show(decode(bytes, everyChunk(size))), show([...sent, vote, ...sent]))
    }
  })

  it("assembles a large frame in a buffer of exactly its size, whatever follows it", () => {
    const payload = new Uint8Array(74_000).fill(7)
    const large = forwarding(payload)
    const bytes = encode([vote, large, vote, large, vote, vote])
    const reader = new FrameReader(1024 * 1024)
    const seen: Array<RaftMessage> = []
    for (let at = 0; at < bytes.byteLength; at += 65_536) {
      reader.feed(bytes.slice(at, at + 65_536))
      while (reader.next()) {
        const message = MessageFrame.decode(reader)
        assert.notInstanceOf(message, MalformedFrame)
        if (message instanceof MalformedFrame) continue
        seen.push(message)
      }
    }
    assert.deepStrictEqual(show(seen), show([vote, large, vote, large, vote, vote]))
    const buffers = seen.flatMap((message) =>
      message._tag === "ForwardProposal" ? [message.payload.buffer.byteLength] : []
    )
    const frameBytes = MessageFrame.encodedBytes(large)
    assert.deepStrictEqual(buffers, [frameBytes, frameBytes])
  })

  it("reads the same frames in chunks of any size", () => {
    const rng = makeRng(5)
    for (let run = 0; run < scaled(300); run++) {
      const sent = Array.from({ length: 1 + rng.below(12) }, (_, at): RaftMessage =>
        rng.below(3) === 0
          ? vote
          : {
              _tag: "ForwardProposal",
              term: Term.make(1),
              requestId: at,
              kind: "Command",
              machine: 1,
              payload: new Uint8Array([40, 3000, 9000, 70_000][rng.below(4)]! + rng.below(50)).fill(at)
            }
      )
      const bytes = encode(sent)
      const cuts: Array<number> = []
      for (let at = 0; at < bytes.byteLength;) {
        at += 1 + rng.below([20, 5000, 66_000][rng.below(3)]!)
        if (at < bytes.byteLength) cuts.push(at)
      }
      assert.deepStrictEqual(show(decode(bytes, cuts)), show(sent), `run ${run}`)
    }
  })

  it("continues when the buffer of a large frame was transferred elsewhere", () => {
    const large = forwarding(new Uint8Array(200_000).fill(7))
    const reader = new FrameReader(1024 * 1024)
    for (const message of [large, large, vote, large]) {
      reader.feed(new Uint8Array(encode([message])))
      assert.isTrue(reader.next())
      const read = MessageFrame.decode(reader)
      assert.deepStrictEqual(show([read]), show([message]))
      reader.keep()
      if (!(read instanceof MalformedFrame) && read._tag === "ForwardProposal")
        (read.payload.buffer as ArrayBuffer).transfer()
    }
  })

  it("reuses the memory of messages that are not kept", () => {
    const reader = new FrameReader(1024)
    const bytes = encode([vote])
    const buffers = new Set<ArrayBufferLike>()
    for (let round = 0; round < 10_000; round++) {
      reader.feed(bytes)
      assert.isTrue(reader.next())
      buffers.add(reader.peek().buffer)
    }
    assert.strictEqual(buffers.size, 1)
  })
})
