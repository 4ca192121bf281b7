/**
 * `FrameReader` splits the bytes of a connection into frames. These tests feed it encoded messages in
 * _chunks_, as a socket would, and check that it reads the same messages however the bytes are cut, and that
 * it uses no more memory than it needs.
 *
 * The sizes lie on both sides of the reader's two thresholds. It reads a chunk of at least 4 KiB in place,
 * and copies smaller ones into a reusable buffer of 64 KiB, the _slab_. A frame that is larger than the slab
 * gets a buffer of its own. A decoded payload is a view of one of these buffers, so its frame is _kept_,
 * which means that the reader must not overwrite it.
 *
 * `vote` is a short message without a payload, and `toComparable` turns messages into values that can be
 * compared.
 */
import { makeRng } from "@effect-raft/testing/Faults"
import type { RaftMessage } from "@effect-raft/core/internal/raft/model/RaftMessage"
import { Term } from "@effect-raft/core/internal/raft/model/Term"
import { FrameReader, MalformedFrame } from "../../src/internal/frames/FrameReader.ts"
import * as MessageFrame from "../../src/internal/frames/MessageFrame.ts"
import { assert, describe, it } from "@effect/vitest"
import { decode, encode, toComparable, vote } from "../support/Frames.ts"
import { scaled } from "../../../../tools/vitest/Scale.ts"

/** The reader's limit for the body of a frame. No frame in these tests reaches it. */
const maxBodyBytes = 1024 * 1024

/** A message whose payload is `command`. */
const forwarding = (command: Uint8Array, requestId = 1): RaftMessage => ({
  _tag: "ForwardProposal",
  term: Term.make(1),
  requestId,
  kind: "Command",
  machine: 1,
  payload: command
})

describe("FrameReader", () => {
  it("does not overwrite the payloads of earlier messages, large or small, when it reads later ones", () => {
    // Each payload is filled with a different byte, so that an overwritten one is noticed.
    const payloadSizes = [10, 70_000, 3, 40_000, 200_000, 0, 65_536]
    const commands = payloadSizes.map((size, index) => forwarding(new Uint8Array(size).fill(index + 1)))
    const sent = [...commands, vote, ...commands]
    const bytes = encode(sent)
    for (const chunkBytes of [1000, 33_000, 65_536]) {
      const cuts: Array<number> = []
      for (let cut = chunkBytes; cut <= bytes.byteLength; cut += chunkBytes) cuts.push(cut)
      // `decode` feeds a reader the chunks between the cuts, and returns only when it has read them all.
      assert.deepStrictEqual(toComparable(decode(bytes, cuts)), toComparable(sent))
    }
  })

  it("assembles a large frame in a buffer of exactly its size, whatever follows it", () => {
    const payload = new Uint8Array(74_000).fill(7)
    const large = forwarding(payload)
    const bytes = encode([vote, large, vote, large, vote, vote])
    const reader = new FrameReader(maxBodyBytes)
    const seen: Array<RaftMessage> = []
    // Each large frame spans two chunks, and the second of them also holds the frames that follow.
    const chunkBytes = 65_536
    for (let offset = 0; offset < bytes.byteLength; offset += chunkBytes) {
      reader.feed(bytes.slice(offset, offset + chunkBytes))
      while (reader.next()) {
        const message = MessageFrame.decode(reader)
        assert.notInstanceOf(message, MalformedFrame)
        if (message instanceof MalformedFrame) continue
        seen.push(message)
      }
    }
    assert.deepStrictEqual(toComparable(seen), toComparable([vote, large, vote, large, vote, vote]))

    const bufferSizes = seen.flatMap((message) =>
      message._tag === "ForwardProposal" ? [message.payload.buffer.byteLength] : []
    )
    const frameBytes = MessageFrame.encodedBytes(large)
    assert.deepStrictEqual(bufferSizes, [frameBytes, frameBytes])
  })

  it("reads the same random messages wherever their bytes are cut into chunks", () => {
    const rng = makeRng(5)
    const pick = (sizes: ReadonlyArray<number>) => sizes[rng.below(sizes.length)]!
    const randomMessage = (index: number): RaftMessage => {
      if (rng.below(3) === 0) return vote
      const payloadBytes = pick([40, 3000, 9000, 70_000]) + rng.below(50)
      return forwarding(new Uint8Array(payloadBytes).fill(index), index)
    }
    // The smallest chunks cut through headers, and the largest can exceed the slab.
    const randomChunkBytes = () => 1 + rng.below(pick([20, 5000, 66_000]))

    for (let run = 0; run < scaled(300); run++) {
      const sent = Array.from({ length: 1 + rng.below(12) }, (_, index) => randomMessage(index))
      const bytes = encode(sent)
      const cuts: Array<number> = []
      for (let cut = randomChunkBytes(); cut < bytes.byteLength; cut += randomChunkBytes()) cuts.push(cut)
      assert.deepStrictEqual(toComparable(decode(bytes, cuts)), toComparable(sent), `run ${run}`)
    }
  })

  it("reads later frames after the receiver of a large frame has detached its buffer", () => {
    const large = forwarding(new Uint8Array(200_000).fill(7))
    const reader = new FrameReader(maxBodyBytes)
    for (const message of [large, large, vote, large]) {
      reader.feed(new Uint8Array(encode([message])))
      assert.isTrue(reader.next())
      const read = MessageFrame.decode(reader)
      assert.deepStrictEqual(toComparable([read]), toComparable([message]))
      reader.keep()
      // `transfer` detaches the buffer, so the reader would throw if it made another view of it.
      if (!(read instanceof MalformedFrame) && read._tag === "ForwardProposal")
        (read.payload.buffer as ArrayBuffer).transfer()
    }
  })

  it("reads any number of frames into one buffer if none of them is kept", () => {
    const reader = new FrameReader(1024)
    const bytes = encode([vote])
    const buffers = new Set<ArrayBufferLike>()
    // Together, these frames would fill the slab several times.
    for (let round = 0; round < 10_000; round++) {
      reader.feed(bytes)
      assert.isTrue(reader.next())
      buffers.add(reader.peek().buffer)
    }
    assert.strictEqual(buffers.size, 1)
  })
})
