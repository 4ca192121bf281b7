/** Encoding and decoding of messages, in chunks of any size; invalid bytes give a typed error. */
import { LogIndex } from "@effect-raft/core/internal/raft/model/LogIndex"
import type { RaftMessage } from "@effect-raft/core/internal/raft/model/RaftMessage"
import { Term } from "@effect-raft/core/internal/raft/model/Term"
import { raftMessage } from "@effect-raft/testing/internal/contracts/RaftMessageArbitrary"
import { FrameReader, MalformedFrame } from "../../src/internal/frames/FrameReader.ts"
import { frameHeaderBytes, FrameWriter } from "../../src/internal/frames/FrameWriter.ts"
import * as MessageFrame from "../../src/internal/frames/MessageFrame.ts"
import * as Preamble from "../../src/internal/frames/Preamble.ts"
import { assert, describe, it } from "@effect/vitest"
import * as Arbitrary from "effect/Arbitrary"
import * as Schema from "effect/Schema"
import { decode, encode, show, vote } from "../support/Frames.ts"

const messages = Arbitrary.array(raftMessage, { maxLength: 20 })
const cuts = Arbitrary.array(Arbitrary.schema(Schema.Natural), { maxLength: 20 })

const heartbeat: RaftMessage = {
  _tag: "AppendEntries",
  term: Term.make(1),
  clockSkewSeconds: 0,
  prevLogIndex: LogIndex.make(0),
  prevLogTerm: Term.make(0),
  blocks: [],
  leaderCommit: LogIndex.make(0),
  round: 0
}

describe("MessageFrame", () => {
  it.prop(
    "messages are the same after encoding and decoding, in chunks of any size",
    [messages, cuts],
    ([sent, cuts]) => {
      assert.deepStrictEqual(show(decode(encode(sent), cuts)), show(sent))
    }
  )

  it.prop("the size of a message is known before it is encoded", [raftMessage], ([message]) => {
    assert.strictEqual(encode([message]).byteLength, MessageFrame.encodedBytes(message))
  })

  it.prop(
    "a truncated frame is not a message",
    [raftMessage, Arbitrary.schema(Schema.Natural)],
    ([message, cut]) => {
      const whole = encode([message])
      const short = Buffer.from(
        whole.subarray(0, frameHeaderBytes + (cut % (whole.byteLength - frameHeaderBytes)))
      )
      short.writeUInt32LE(short.byteLength - frameHeaderBytes)
      const [first] = decode(short)
      assert.match(first instanceof MalformedFrame ? first.message : "", /too short|longer than|an invalid/)
    }
  )

  it.prop(
    "random bytes give only the typed error",
    [Arbitrary.array(Arbitrary.schema(Schema.Natural)), cuts],
    ([noise, cuts]) => {
      for (const one of decode(Uint8Array.from(noise), cuts)) {
        if (!(one instanceof MalformedFrame)) assert.property(one, "_tag")
      }
    }
  )

  it.prop(
    "a message with one changed byte gives a message or the typed error",
    [raftMessage, Arbitrary.schema(Schema.Natural), Arbitrary.schema(Schema.Natural)],
    ([message, at, value]) => {
      const bytes = encode([message])
      bytes[at % bytes.byteLength] = value & 0xff
      for (const one of decode(bytes)) assert.property(one, "_tag")
    }
  )

  it("the error describes what is wrong", () => {
    const detailOf = (change: (bytes: Buffer) => void, message: RaftMessage = heartbeat) => {
      const bytes = encode([message])
      change(bytes)
      const [first] = decode(bytes)
      return first instanceof MalformedFrame ? first.message : "a message"
    }
    assert.match(
      detailOf((bytes) => bytes.writeUInt32LE(0xffff_ffff)),
      /4294967295 bytes; at most 1048576/
    )
    assert.match(
      detailOf((bytes) => bytes.writeUInt8(99, 4)),
      /frame of unknown type 99/
    )
    assert.match(
      detailOf((bytes) => bytes.writeUInt8(99, 8)),
      /message of unknown type 99/
    )
    assert.match(
      detailOf((bytes) => bytes.writeUInt16LE(1, 6)),
      /reserved/
    )
    assert.match(
      detailOf((bytes) => bytes.writeDoubleLE(-1, 9)),
      /-1 is not a natural number/
    )
    assert.match(
      detailOf((bytes) => bytes.writeDoubleLE(Number.NaN, 9)),
      /NaN is not a natural number/
    )
    assert.match(
      detailOf((bytes) => bytes.writeUInt8(2, 53)),
      /neither 0 nor 1/
    )
    assert.match(
      detailOf((bytes) => bytes.fill(0xff, frameHeaderBytes + 1), vote),
      /^an invalid message: [ -~]+$/
    )
  })

  it("a rare message above 1 MiB is refused before it is decoded", () => {
    const frame = Buffer.alloc(frameHeaderBytes + 2_000_000)
    encode([vote]).copy(frame)
    frame.writeUInt32LE(2_000_000)
    const reader = new FrameReader(frame.byteLength)
    reader.feed(frame)
    assert.isTrue(reader.next())
    assert.propertyVal(
      MessageFrame.decode(reader),
      "detail",
      "a message of 1999999 bytes; at most 1048576 are accepted"
    )
  })
})

describe("Handshake", () => {
  it("recognizes a preamble from its first bytes", () => {
    const whole = Preamble.encode(Preamble.peerProtocol)
    const reader = new FrameReader(100)
    for (const byte of whole.subarray(0, -1)) {
      reader.feed(Uint8Array.of(byte))
      assert.isUndefined(Preamble.take(reader, Preamble.peerProtocol))
    }
    reader.feed(whole.subarray(-1))
    assert.strictEqual(Preamble.take(reader, Preamble.peerProtocol), Preamble.peerProtocol.version)
    reader.feed(Uint8Array.of(0x45, 0x46))
    assert.throws(() => Preamble.take(reader, Preamble.peerProtocol), /"EF" as its first bytes/)
  })

  it("names the mistake when a client connects to the port for nodes", () => {
    const reader = new FrameReader(100)
    reader.feed(Preamble.encode(Preamble.peerProtocol))
    assert.throws(
      () => Preamble.take(reader, Preamble.clientProtocol),
      /one port for other nodes and one for clients/
    )
  })
})

describe("FrameWriter", () => {
  it("reuses its buffer only when the system has taken everything", () => {
    const writer = new FrameWriter()
    const next = () => {
      MessageFrame.encode(writer, { _tag: "ReadIndex", term: Term.make(1), requestId: 7 })
      return writer.take()
    }
    const first = next()
    const second = next()
    assert.notStrictEqual(second.byteOffset, first.byteOffset, "the first may still be on its way")
    writer.reuse()
    const third = next()
    assert.deepStrictEqual([third.buffer, third.byteOffset], [first.buffer, first.byteOffset])
  })
})
