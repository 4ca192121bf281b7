/** Encoding and decoding of requests and answers, and the detection of damaged frames. */
import type { ClientAnswer, ClientRequest } from "@effect-raft/core/unstable"
import { SpecificReason } from "@effect-raft/core/RaftError"
import { NodeId } from "@effect-raft/core/internal/raft/model/NodeId"
import { TraceParent } from "@effect-raft/core/internal/raft/model/Spans"
import * as ClientFrame from "../../src/internal/clients/ClientFrame.ts"
import { FrameReader, MalformedFrame } from "../../src/internal/frames/FrameReader.ts"
import { FrameWriter } from "../../src/internal/frames/FrameWriter.ts"
import { assert, describe, it } from "@effect/vitest"
import * as Schema from "effect/Schema"

const { Answers, Requests } = ClientFrame.frameTypes

const Id = Schema.Int.check(Schema.isBetween({ minimum: 0, maximum: 0xffffffff }))

const traceParent = Schema.optionalKey(TraceParent)

const Request = Schema.Union([
  Schema.TaggedStruct("Propose", { id: Id, command: Schema.Uint8Array, traceParent }),
  Schema.TaggedStruct("Query", {
    id: Id,
    consistency: Schema.Literals(["linearizable", "stale"]),
    query: Schema.Uint8Array
  }),
  Schema.TaggedStruct("OpenSession", { id: Id, traceParent }),
  Schema.TaggedStruct("Session", { id: Id, record: Schema.Uint8Array, traceParent }),
  Schema.TaggedStruct("AwaitLeader", { id: Id, otherThan: NodeId }),
  Schema.TaggedStruct("Subscribe", { id: Id, creditBytes: Id, request: Schema.Uint8Array }),
  Schema.TaggedStruct("Credit", { id: Id, creditBytes: Id }),
  Schema.TaggedStruct("Update", { id: Id, request: Schema.Uint8Array }),
  Schema.TaggedStruct("Cancel", { id: Id }),
  Schema.TaggedStruct("Abandon", { id: Id })
])

const Answer = Schema.Union([
  Schema.TaggedStruct("Done", { id: Id, bytes: Schema.Uint8Array }),
  Schema.TaggedStruct("Failed", { id: Id, reason: SpecificReason, leaderAt: Schema.NullOr(Schema.String) }),
  Schema.TaggedStruct("Item", { id: Id, bytes: Schema.Uint8Array }),
  Schema.TaggedStruct("End", { id: Id, reason: SpecificReason })
])

const frameOf = (type: number, frames: ReadonlyArray<ClientFrame.FrameItem>): Uint8Array => {
  const writer = new FrameWriter()
  ClientFrame.encode(writer, type, frames)
  return Uint8Array.from(writer.take())
}

/** What a reader decodes from bytes that arrive in chunks of `chunkBytes`. */
const read = <A>(
  bytes: Uint8Array,
  chunkBytes: number,
  of: (id: number, kind: number, bytes: Uint8Array) => A
): ReadonlyArray<A> => {
  const reader = new FrameReader(16 * 1024 * 1024, { slabBytes: 4096, useInPlaceFromBytes: 1 })
  const found: Array<A> = []
  for (let at = 0; at < bytes.byteLength; at += chunkBytes) {
    reader.feed(bytes.slice(at, at + chunkBytes))
    while (reader.next()) {
      ClientFrame.decode(reader, (id, kind, bytes) => found.push(of(id, kind, bytes)))
    }
  }
  return found
}

describe("the codec of the client protocol", () => {
  it.prop(
    "decodes encoded requests, in chunks of any size",
    [Schema.Array(Request), Schema.Int.check(Schema.isBetween({ minimum: 1, maximum: 40 }))],
    ([requests, chunkBytes]) => {
      const frame = frameOf(Requests, requests.map(ClientFrame.requestToItem))
      const found: ReadonlyArray<ClientRequest> = read(frame, chunkBytes, ClientFrame.toRequest)
      assert.deepStrictEqual(found.map(plain), requests.map(plain))
    }
  )

  it.prop("decodes encoded answers", [Schema.Array(Answer)], ([answers]) => {
    const frame = frameOf(Answers, answers.map(ClientFrame.answerToItem))
    const found: ReadonlyArray<ClientAnswer> = read(frame, 1000, ClientFrame.toAnswer)
    assert.deepStrictEqual(found.map(plain), answers.map(plain))
  })

  it("detects each flipped bit after the header of a frame", () => {
    const frame = frameOf(Requests, [{ id: 1, kind: 1, bytes: Uint8Array.of(1, 2, 3, 4) }])
    for (let bit = 8 * 8; bit < frame.byteLength * 8; bit++) {
      const damaged = frame.slice()
      damaged[bit >> 3]! ^= 1 << (bit & 7)
      assert.throws(() => read(damaged, frame.byteLength, ClientFrame.toRequest), MalformedFrame)
    }
  })

  it("refuses unknown kinds", () => {
    for (const kind of [0, 12, 255]) {
      assert.throws(() => ClientFrame.toRequest(1, kind, new Uint8Array()), MalformedFrame)
      assert.throws(() => ClientFrame.toAnswer(1, kind, new Uint8Array()), MalformedFrame)
    }
  })

  it("refuses a stream's request that is too short for its credit", () => {
    const { Credit, Subscribe } = ClientFrame.requestKinds
    for (const kind of [Subscribe, Credit])
      assert.throws(() => ClientFrame.toRequest(1, kind, new Uint8Array(3)), MalformedFrame)
  })

  it("decodes the outcome of a call even if its reason is unknown", () => {
    const reason = new TextEncoder().encode(`{"reason":{"_tag":"OfTomorrow"},"leaderAt":null}`)
    const refused = ClientFrame.toAnswer(1, ClientFrame.answerKinds.Refused, reason)
    assert.isTrue(refused._tag === "Failed" && refused.reason._tag === "Unreachable")
    const inDoubt = ClientFrame.toAnswer(1, ClientFrame.answerKinds.InDoubt, reason)
    assert.isTrue(inDoubt._tag === "Failed" && inDoubt.reason._tag === "OutcomeUnknown")
  })
})

/** Compares values only: the classes of errors and byte arrays may differ. */
const plain = (value: unknown): unknown =>
  JSON.parse(
    JSON.stringify(value, (_key, part: unknown) => (part instanceof Uint8Array ? Array.from(part) : part))
  )
