/**
 * Turns Raft messages into frames and back with the real `FrameWriter` and `FrameReader`, but without a
 * socket.
 */
import { storeIdOf } from "@effect-raft/scripted/Build"
import type { RaftMessage } from "@effect-raft/core/internal/raft/model/RaftMessage"
import { Term } from "@effect-raft/core/internal/raft/model/Term"
import { fingerprint } from "@effect-raft/testing/internal/contracts/RaftMessageArbitrary"
import { FrameReader, MalformedFrame } from "../../src/internal/frames/FrameReader.ts"
import { FrameWriter } from "../../src/internal/frames/FrameWriter.ts"
import * as MessageFrame from "../../src/internal/frames/MessageFrame.ts"

/** Encodes the messages as consecutive frames. */
export const encode = (messages: ReadonlyArray<RaftMessage>): Buffer => {
  const writer = new FrameWriter()
  for (const message of messages) MessageFrame.encode(writer, message)
  return Buffer.from(writer.take())
}

/**
 * Feeds `bytes` to a reader in chunks, as a socket would, and returns the decoded messages. At the first
 * malformed frame it stops, and that error is the last element of the result. A frame's body may have up to 1
 * MiB.
 *
 * `cuts` are the offsets at which a chunk ends. They may be in any order, and those beyond the end wrap
 * around, so a property test can pass arbitrary natural numbers.
 */
export const decode = (
  bytes: Uint8Array,
  cuts: ReadonlyArray<number> = []
): Array<RaftMessage | MalformedFrame> => {
  const reader = new FrameReader(1024 * 1024)
  const offsets = cuts.map((cut) => cut % (bytes.byteLength + 1))
  const chunkEnds = [...offsets, bytes.byteLength].sort((one, other) => one - other)
  const decoded: Array<RaftMessage | MalformedFrame> = []
  let start = 0
  for (const end of chunkEnds) {
    reader.feed(bytes.slice(start, end))
    start = end
    try {
      while (reader.next()) {
        const message = MessageFrame.decode(reader)
        decoded.push(message)
        if (message instanceof MalformedFrame) return decoded
      }
    } catch (error) {
      if (!(error instanceof MalformedFrame)) throw error
      return [...decoded, error]
    }
  }
  return decoded
}

/** Makes messages comparable by their contents: each becomes a canonical text. Errors stay as they are. */
export const toComparable = (decoded: ReadonlyArray<RaftMessage | MalformedFrame>) =>
  decoded.map((item) => (item instanceof MalformedFrame ? item : fingerprint(item)))

/** A short message, for tests in which the contents do not matter. */
export const vote: RaftMessage = {
  _tag: "RequestVoteReply",
  candidateStoreId: storeIdOf("n9"),
  voterStoreId: storeIdOf("n8"),
  term: Term.make(3),
  granted: true
}
