/**
 * Tests the public codec for messages between peers, as the author of a transport would use it. The tests of
 * transport-tcp cover invalid bytes.
 */
import { LogEntry, RaftMessage } from "@effect-raft/core"
import { fingerprint, raftMessage } from "@effect-raft/testing/internal/contracts/RaftMessageArbitrary"
import { assert, it } from "@effect/vitest"

it.prop(
  "a message is the same after encoding and decoding, also inside a larger buffer",
  [raftMessage],
  ([message]) => {
    const sizeBytes = RaftMessage.encodedBytes(message)
    // In the larger buffer, the message has other bytes before and after it.
    const offset = 3
    const buffer = RaftMessage.encode(message, new Uint8Array(sizeBytes + 10).fill(0xff), offset)
    for (const decoded of [
      RaftMessage.decode(RaftMessage.encode(message)),
      RaftMessage.decode(buffer, offset, offset + sizeBytes)
    ]) {
      if (decoded instanceof RaftMessage.MalformedMessage) throw decoded
      // Two messages have the same fingerprint exactly if they are equal.
      assert.deepStrictEqual(fingerprint(decoded), fingerprint(message))
    }
  }
)

const readIndex = { _tag: "ReadIndex", term: LogEntry.Term.make(1), requestId: 7 } as const
/** The encoded size of `readIndex`. */
const readIndexBytes = 17

it("encoding into a buffer that is one byte too small throws", () => {
  assert.throws(() => RaftMessage.encode(readIndex, new Uint8Array(readIndexBytes - 1)), RangeError)
})

it("decoding reports extra bytes after a message", () => {
  const decoded = RaftMessage.decode(RaftMessage.encode(readIndex, new Uint8Array(readIndexBytes + 3)))
  assert.propertyVal(decoded, "detail", "3 unexpected bytes at the end of a message")
})
