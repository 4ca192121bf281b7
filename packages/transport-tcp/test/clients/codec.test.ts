/**
 * Tests `ClientFrame`, which encodes the requests of clients and the answers of nodes. No socket is involved.
 *
 * Each request or answer becomes an _item_: an id, a number for its _kind_, and bytes. Several items share
 * one frame, whose body has a checksum.
 */
import type { ClientAnswer, ClientRequest } from "@effect-raft/core/unstable"
import { SpecificReason } from "@effect-raft/core/RaftError"
import { NodeId } from "@effect-raft/core/internal/raft/model/NodeId"
import { TraceParent } from "@effect-raft/core/internal/raft/model/Spans"
import * as ClientFrame from "../../src/internal/clients/ClientFrame.ts"
import { FrameReader, MalformedFrame } from "../../src/internal/frames/FrameReader.ts"
import { frameHeaderBytes, FrameWriter } from "../../src/internal/frames/FrameWriter.ts"
import { assert, describe, it } from "@effect/vitest"
import * as Schema from "effect/Schema"

const { Answers, Requests } = ClientFrame.frameTypes

// The property tests generate their requests and answers from these Schemas.

const Uint32 = Schema.Int.check(Schema.isBetween({ minimum: 0, maximum: 0xffffffff }))

const traceParent = Schema.optionalKey(TraceParent)

const Request = Schema.Union([
  Schema.TaggedStruct("Propose", { id: Uint32, command: Schema.Uint8Array, traceParent }),
  Schema.TaggedStruct("Query", {
    id: Uint32,
    consistency: Schema.Literals(["linearizable", "stale"]),
    query: Schema.Uint8Array
  }),
  Schema.TaggedStruct("OpenSession", { id: Uint32, traceParent }),
  Schema.TaggedStruct("Session", { id: Uint32, record: Schema.Uint8Array, traceParent }),
  Schema.TaggedStruct("AwaitLeader", { id: Uint32, otherThan: NodeId }),
  Schema.TaggedStruct("Subscribe", { id: Uint32, creditBytes: Uint32, request: Schema.Uint8Array }),
  Schema.TaggedStruct("Credit", { id: Uint32, creditBytes: Uint32 }),
  Schema.TaggedStruct("Update", { id: Uint32, request: Schema.Uint8Array }),
  Schema.TaggedStruct("Cancel", { id: Uint32 }),
  Schema.TaggedStruct("Abandon", { id: Uint32 })
])

const Answer = Schema.Union([
  Schema.TaggedStruct("Done", { id: Uint32, bytes: Schema.Uint8Array }),
  Schema.TaggedStruct("Failed", {
    id: Uint32,
    reason: SpecificReason,
    leaderAt: Schema.NullOr(Schema.String)
  }),
  Schema.TaggedStruct("Item", { id: Uint32, bytes: Schema.Uint8Array }),
  Schema.TaggedStruct("End", { id: Uint32, reason: SpecificReason })
])

const ChunkBytes = Schema.Int.check(Schema.isBetween({ minimum: 1, maximum: 40 }))

const frameOf = (type: number, items: ReadonlyArray<ClientFrame.FrameItem>): Uint8Array => {
  const writer = new FrameWriter()
  ClientFrame.encode(writer, type, items)
  return Uint8Array.from(writer.take())
}

/**
 * Feeds `bytes` to a reader in chunks of `chunkBytes`, and converts each item that it finds with `fromItem`.
 */
const decodeInChunks = <A>(
  bytes: Uint8Array,
  chunkBytes: number,
  fromItem: (id: number, kind: number, bytes: Uint8Array) => A
): ReadonlyArray<A> => {
  // This is the buffer policy of real client connections; see `ClientHandshake.ts`.
  const reader = new FrameReader(16 * 1024 * 1024, { slabBytes: 4096, useInPlaceFromBytes: 1 })
  const decoded: Array<A> = []
  for (let offset = 0; offset < bytes.byteLength; offset += chunkBytes) {
    reader.feed(bytes.slice(offset, offset + chunkBytes))
    while (reader.next()) {
      ClientFrame.decode(reader, (id, kind, itemBytes) => decoded.push(fromItem(id, kind, itemBytes)))
    }
  }
  return decoded
}

/** Reduces a value to plain JSON data, so that a comparison ignores the classes of errors and byte arrays. */
const toPlain = (value: unknown): unknown =>
  JSON.parse(
    JSON.stringify(value, (_key, part: unknown) => (part instanceof Uint8Array ? Array.from(part) : part))
  )

describe("the codec of the client protocol", () => {
  it.prop(
    "decodes the requests that were encoded, however the frame is cut into chunks",
    [Schema.Array(Request), ChunkBytes],
    ([requests, chunkBytes]) => {
      const frame = frameOf(Requests, requests.map(ClientFrame.requestToItem))
      const decoded: ReadonlyArray<ClientRequest> = decodeInChunks(frame, chunkBytes, ClientFrame.toRequest)
      assert.deepStrictEqual(decoded.map(toPlain), requests.map(toPlain))
    }
  )

  it.prop("decodes the answers that were encoded", [Schema.Array(Answer)], ([answers]) => {
    const frame = frameOf(Answers, answers.map(ClientFrame.answerToItem))
    const decoded: ReadonlyArray<ClientAnswer> = decodeInChunks(frame, 1000, ClientFrame.toAnswer)
    assert.deepStrictEqual(decoded.map(toPlain), answers.map(toPlain))
  })

  it("rejects a frame if any one bit of its body is flipped", () => {
    const frame = frameOf(Requests, [{ id: 1, kind: 1, bytes: Uint8Array.of(1, 2, 3, 4) }])
    for (let offset = frameHeaderBytes; offset < frame.byteLength; offset++) {
      for (let bit = 0; bit < 8; bit++) {
        const damaged = frame.slice()
        damaged[offset]! ^= 1 << bit
        assert.throws(() => decodeInChunks(damaged, frame.byteLength, ClientFrame.toRequest), MalformedFrame)
      }
    }
  })

  it("rejects a request or an answer of an unknown kind", () => {
    // Kinds begin at 1. No request or answer has a kind of 12, and 255 is the most that the byte can hold.
    for (const kind of [0, 12, 255]) {
      assert.throws(() => ClientFrame.toRequest(1, kind, new Uint8Array()), MalformedFrame)
      assert.throws(() => ClientFrame.toAnswer(1, kind, new Uint8Array()), MalformedFrame)
    }
  })

  it("rejects a Subscribe or Credit request that is too short to hold its credit", () => {
    // Both begin with the credit, a 4-byte count of how many more bytes the client is willing to receive.
    const { Credit, Subscribe } = ClientFrame.requestKinds
    for (const kind of [Subscribe, Credit])
      assert.throws(() => ClientFrame.toRequest(1, kind, new Uint8Array(3)), MalformedFrame)
  })

  it("tells whether a failed request may have taken effect, even if the reason is unknown", () => {
    // A newer node might send such a reason. The kind of the answer then decides which error replaces it.
    const reason = new TextEncoder().encode(`{"reason":{"_tag":"OfTomorrow"},"leaderAt":null}`)

    // `Unreachable` says that the request has had no effect.
    const refused = ClientFrame.toAnswer(1, ClientFrame.answerKinds.Refused, reason)
    assert.isTrue(refused._tag === "Failed" && refused.reason._tag === "Unreachable")

    const inDoubt = ClientFrame.toAnswer(1, ClientFrame.answerKinds.InDoubt, reason)
    assert.isTrue(inDoubt._tag === "Failed" && inDoubt.reason._tag === "OutcomeUnknown")
  })
})
