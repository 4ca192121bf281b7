/** The codec as an adapter uses it. transport-tcp's tests cover invalid bytes. */
import { LogEntry, RaftMessage } from "@effect-raft/core"
import { fingerprint, raftMessage } from "@effect-raft/testing/internal/contracts/RaftMessageArbitrary"
import { assert, it } from "@effect/vitest"

it.prop(
  "a message is the same after encoding and decoding, also inside a larger buffer",
  [raftMessage],
  ([message]) => {
    const bytes = RaftMessage.encodedBytes(message)
    const buffer = RaftMessage.encode(message, new Uint8Array(bytes + 10).fill(0xff), 3)
    for (const decoded of [
      RaftMessage.decode(RaftMessage.encode(message)),
      RaftMessage.decode(buffer, 3, 3 + bytes)
    ]) {
      if (decoded instanceof RaftMessage.MalformedMessage) throw decoded
      assert.deepStrictEqual(fingerprint(decoded), fingerprint(message))
    }
  }
)

it("refuses a target that is too small, and bytes after a message", () => {
  const message = { _tag: "ReadIndex", term: LogEntry.Term.make(1), requestId: 7 } as const
  assert.throws(() => RaftMessage.encode(message, new Uint8Array(16)), RangeError)
  const decoded = RaftMessage.decode(RaftMessage.encode(message, new Uint8Array(20)))
  assert.propertyVal(decoded, "detail", "3 unexpected bytes at the end of a message")
})
