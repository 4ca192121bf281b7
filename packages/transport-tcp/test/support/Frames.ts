/** Encodes messages to bytes, and decodes such bytes in chunks. */
import { storeOf } from "@effect-raft/scripted/Build"
import type { RaftMessage } from "@effect-raft/core/internal/raft/model/RaftMessage"
import { Term } from "@effect-raft/core/internal/raft/model/Term"
import { fingerprint } from "@effect-raft/testing/internal/contracts/RaftMessageArbitrary"
import { FrameReader, MalformedFrame } from "../../src/internal/frames/FrameReader.ts"
import { FrameWriter } from "../../src/internal/frames/FrameWriter.ts"
import * as MessageFrame from "../../src/internal/frames/MessageFrame.ts"

export const encode = (messages: ReadonlyArray<RaftMessage>): Buffer => {
  const writer = new FrameWriter()
  for (const message of messages) MessageFrame.encode(writer, message)
  return Buffer.from(writer.take())
}

/** All messages decoded from `bytes` when they arrive in chunks that end at `cuts`. */
export const decode = (
  bytes: Uint8Array,
  cuts: ReadonlyArray<number> = []
): Array<RaftMessage | MalformedFrame> => {
  const reader = new FrameReader(1024 * 1024)
  const ends = [...cuts.map((cut) => cut % (bytes.byteLength + 1)), bytes.byteLength].sort(
    (one, other) => one - other
  )
  const seen: Array<RaftMessage | MalformedFrame> = []
  let start = 0
  for (const end of ends) {
    reader.feed(bytes.slice(start, end))
    start = end
    try {
      while (reader.next()) {
        const message = MessageFrame.decode(reader)
        seen.push(message)
        if (message instanceof MalformedFrame) return seen
      }
    } catch (error) {
      if (!(error instanceof MalformedFrame)) throw error
      return [...seen, error]
    }
  }
  return seen
}

export const show = (seen: ReadonlyArray<RaftMessage | MalformedFrame>) =>
  seen.map((one) => (one instanceof MalformedFrame ? one : fingerprint(one)))

/** A short message. */
export const vote: RaftMessage = {
  _tag: "RequestVoteReply",
  candidateStoreId: storeOf("n9"),
  voterStoreId: storeOf("n8"),
  term: Term.make(3),
  granted: true
}
