/**
 * Tests the encoding of a call's _envelope_: optional headers for the session, the caller and the idempotency
 * key, followed by the body. An envelope that begins with a session header is a _record_. `Envelope.ts`
 * describes the bytes.
 */
import { expect, it } from "@effect/vitest"
import * as Envelope from "../../../src/internal/machines/model/Envelope.ts"
import { LogIndex } from "../../../src/internal/raft/model/LogIndex.ts"
import { Term } from "../../../src/internal/raft/model/Term.ts"

const sessionId = { index: LogIndex.make(5), term: Term.make(2) }
const session = { _tag: "Command", session: sessionId, sequence: 7, acknowledgedBelow: 3 } as const
/** A web user, whose id has more bytes than characters. */
const ann = { kind: "web", id: "änn" } as const
/** A client, such as a web server, which may call on behalf of web users. */
const server = { kind: "client", id: "server" } as const
const key = { key: "order 1", digest: 42 }
const body = Uint8Array.of(1, 2, 3, 4, 5)

/** The headers of a caller and of a key each begin with a marker of this size, which identifies them. */
const markerBytes = 4

it.each([{}, { caller: ann }, { key }, { caller: { ...server, mayUseReserve: true }, key }])(
  "an envelope with %j is parsed as it was encoded, with and without a session",
  (headers) => {
    const call = { ...headers, body }
    expect(Envelope.parse(Envelope.encode(call))).toEqual(call)
    expect(Envelope.parseRecord(Envelope.encode({ ...call, session }))).toEqual({ ...call, session })
  }
)

it("a client that forwards a web user owns the session, and the user is the caller", () => {
  // The node that receives a record adds its sender as the owner.
  const record = Envelope.addOwner(Envelope.encode({ session, caller: ann, key, body }), server)
  expect(Envelope.parseRecord(record)).toEqual({
    session: { ...session, owner: "server" },
    caller: { ...ann, via: server },
    key,
    body
  })
})

// Only a client that forwards a web user may add a second caller. Otherwise a sender could pose as somebody
// else.
it.each([
  [server, server],
  [ann, server],
  [ann, ann]
])(
  "if the caller %j adds a second header that names %j, that is parsed as part of the body",
  (caller, claimed) => {
    const forged = { caller, body: Envelope.encode({ caller: claimed, body }) }
    expect(Envelope.parse(Envelope.encode(forged))).toEqual(forged)
  }
)

it.each([{ caller: ann }, { key }])(
  "the header %j is refused if it ends anywhere after its marker",
  (header) => {
    const bytes = Envelope.encode({ ...header, body: new Uint8Array() })
    for (let end = markerBytes; end < bytes.byteLength; end++)
      expect(() => Envelope.parse(bytes.subarray(0, end))).toThrow("is truncated")
  }
)

it.each([{ caller: ann }, { key }, { body }])(
  "a record that closes a session is refused if it also has %j, with and without an owner",
  (extra) => {
    const record = Envelope.encode({
      session: { _tag: "Close", session: sessionId },
      body: new Uint8Array(),
      ...extra
    })
    for (const bytes of [record, Envelope.addOwner(record, server)])
      expect(() => Envelope.parseRecord(bytes)).toThrow("unexpected bytes")
  }
)
