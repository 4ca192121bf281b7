/**
 * Tests the bytes that nodes exchange, without sockets: the frames that carry Raft messages, the _preamble_
 * with which each end of a connection names its protocol and version, and the buffer in which frames are
 * built.
 *
 * Whatever bytes arrive, decoding must yield a message or a `MalformedFrame`. The helper `decode` returns a
 * list of those, and throws any other error, which fails the test. `FrameWriter.ts` describes a frame's
 * layout.
 */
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
import { decode, encode, toComparable, vote } from "../support/Frames.ts"

const messages = Arbitrary.array(raftMessage, { maxLength: 20 })
/** The offsets at which `decode` cuts the bytes into chunks, as a socket might. */
const cutOffsets = Arbitrary.array(Arbitrary.schema(Schema.Natural), { maxLength: 20 })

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

/** Where some fields are in the frame of `heartbeat`. `MessageCodec.ts` in core defines the body. */
const offsets = {
  frameLength: 0,
  frameType: 4,
  reserved: 6,
  messageType: frameHeaderBytes,
  term: frameHeaderBytes + 1,
  /** This flag follows the message's type, five numbers of 8 bytes, and the clock skew of 4 bytes. */
  hasConfiguration: frameHeaderBytes + 1 + 5 * 8 + 4
}

/**
 * Ways to damage the frame of a message, which is `heartbeat` by default, and the error that each must give.
 */
const damages: ReadonlyArray<{
  readonly what: string
  readonly message?: RaftMessage
  readonly damage: (frame: Buffer) => void
  readonly error: RegExp
}> = [
  {
    what: "a length above the reader's limit of 1 MiB",
    damage: (frame) => frame.writeUInt32LE(0xffff_ffff, offsets.frameLength),
    error: /4294967295 bytes; at most 1048576/
  },
  {
    what: "an unknown frame type",
    damage: (frame) => frame.writeUInt8(99, offsets.frameType),
    error: /frame of unknown type 99/
  },
  {
    what: "an unknown message type",
    damage: (frame) => frame.writeUInt8(99, offsets.messageType),
    error: /message of unknown type 99/
  },
  {
    what: "a reserved field that is not zero",
    damage: (frame) => frame.writeUInt16LE(1, offsets.reserved),
    error: /reserved/
  },
  {
    what: "a negative term",
    damage: (frame) => frame.writeDoubleLE(-1, offsets.term),
    error: /-1 is not a natural number/
  },
  {
    what: "a term that is NaN",
    damage: (frame) => frame.writeDoubleLE(Number.NaN, offsets.term),
    error: /NaN is not a natural number/
  },
  {
    what: "a flag with the value 2",
    damage: (frame) => frame.writeUInt8(2, offsets.hasConfiguration),
    error: /neither 0 nor 1/
  },
  {
    what: "garbage in place of a vote's fields",
    message: vote,
    damage: (frame) => frame.fill(0xff, offsets.messageType + 1),
    // The error will be logged, so it must consist of printable ASCII characters.
    error: /^an invalid message: [ -~]+$/
  }
]

describe("MessageFrame", () => {
  it.prop(
    "messages are the same after encoding and decoding, in chunks of any size",
    [messages, cutOffsets],
    ([sent, cuts]) => {
      // `toComparable` turns each message into a text that is equal exactly if the messages are.
      assert.deepStrictEqual(toComparable(decode(encode(sent), cuts)), toComparable(sent))
    }
  )

  it.prop("`encodedBytes` predicts the exact size of a message's frame", [raftMessage], ([message]) => {
    assert.strictEqual(encode([message]).byteLength, MessageFrame.encodedBytes(message))
  })

  it.prop(
    "a frame that holds only the beginning of a message gives a MalformedFrame",
    [raftMessage, Arbitrary.schema(Schema.Natural)],
    ([message, cut]) => {
      const whole = encode([message])
      const keptBodyBytes = cut % (whole.byteLength - frameHeaderBytes)
      const truncated = Buffer.from(whole.subarray(0, frameHeaderBytes + keptBodyBytes))
      // Correct the length in the header, or the reader would simply wait for the rest.
      truncated.writeUInt32LE(keptBodyBytes, offsets.frameLength)
      const [first] = decode(truncated)
      assert.match(first instanceof MalformedFrame ? first.message : "", /too short|longer than|an invalid/)
    }
  )

  it.prop(
    "random bytes cause no error other than a MalformedFrame",
    [Arbitrary.array(Arbitrary.schema(Schema.Natural)), cutOffsets],
    ([noise, cuts]) => {
      for (const result of decode(Uint8Array.from(noise), cuts)) {
        if (!(result instanceof MalformedFrame)) assert.property(result, "_tag")
      }
    }
  )

  it.prop(
    "a message with one changed byte gives a message or a MalformedFrame",
    [raftMessage, Arbitrary.schema(Schema.Natural), Arbitrary.schema(Schema.Natural)],
    ([message, offset, value]) => {
      const bytes = encode([message])
      bytes[offset % bytes.byteLength] = value & 0xff
      for (const result of decode(bytes)) assert.property(result, "_tag")
    }
  )

  for (const { damage, error, message = heartbeat, what } of damages) {
    it(`a frame with ${what} gives an error that says what is wrong`, () => {
      const frame = encode([message])
      damage(frame)
      const [first] = decode(frame)
      assert.match(first instanceof MalformedFrame ? first.message : "a message", error)
    })
  }

  // Infrequent messages, such as votes, are decoded with a Schema. The result can take far more memory than
  // its bytes, so these messages have their own limit, whatever size of frame the reader accepts.
  it("a Schema-encoded message above 1 MiB is refused before it is decoded", () => {
    // Pad a vote with zeros.
    const bodyBytes = 2_000_000
    const frame = Buffer.alloc(frameHeaderBytes + bodyBytes)
    encode([vote]).copy(frame)
    frame.writeUInt32LE(bodyBytes, offsets.frameLength)

    const reader = new FrameReader(frame.byteLength)
    reader.feed(frame)
    assert.isTrue(reader.next())
    // The size in the error excludes the byte with the message's type.
    assert.propertyVal(
      MessageFrame.decode(reader),
      "detail",
      "a message of 1999999 bytes; at most 1048576 are accepted"
    )
  })
})

describe("Preamble", () => {
  it("yields the version only when the last byte of the preamble has arrived", () => {
    const whole = Preamble.encode(Preamble.peerProtocol)
    const reader = new FrameReader(100)
    for (const byte of whole.subarray(0, -1)) {
      reader.feed(Uint8Array.of(byte))
      assert.isUndefined(Preamble.take(reader, Preamble.peerProtocol))
    }
    reader.feed(whole.subarray(-1))
    assert.strictEqual(Preamble.take(reader, Preamble.peerProtocol), Preamble.peerProtocol.version)
  })

  it("fails as soon as the bytes differ from a preamble, and quotes them", () => {
    const reader = new FrameReader(100)
    // A preamble begins with "ER".
    reader.feed(Buffer.from("EF"))
    assert.throws(() => Preamble.take(reader, Preamble.peerProtocol), /"EF" as its first bytes/)
  })

  it("explains that there are two ports when a node connects to the port for clients", () => {
    const reader = new FrameReader(100)
    reader.feed(Preamble.encode(Preamble.peerProtocol))
    assert.throws(
      () => Preamble.take(reader, Preamble.clientProtocol),
      /one port for other nodes and one for clients/
    )
  })

  it("explains that there are two ports when a client connects to the port for nodes", () => {
    const reader = new FrameReader(100)
    reader.feed(Preamble.encode(Preamble.clientProtocol))
    assert.throws(
      () => Preamble.take(reader, Preamble.peerProtocol),
      /one port for other nodes and one for clients/
    )
  })
})

describe("FrameWriter", () => {
  it("writes over the frames that it has handed out only after `reuse` is called", () => {
    const writer = new FrameWriter()
    const writeFrame = () => {
      MessageFrame.encode(writer, { _tag: "ReadIndex", term: Term.make(1), requestId: 7 })
      return writer.take()
    }
    const first = writeFrame()
    const second = writeFrame()
    assert.notStrictEqual(second.byteOffset, first.byteOffset, "a socket may still be sending the first")

    writer.reuse()
    const third = writeFrame()
    assert.deepStrictEqual([third.buffer, third.byteOffset], [first.buffer, first.byteOffset])
  })
})
