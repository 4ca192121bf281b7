import { expect, it } from "@effect/vitest"
import * as Envelope from "../../../src/internal/machines/model/Envelope.ts"
import { LogIndex } from "../../../src/internal/raft/model/LogIndex.ts"
import { Term } from "../../../src/internal/raft/model/Term.ts"

const id = { index: LogIndex.make(5), term: Term.make(2) }
const session = { _tag: "Command", session: id, sequence: 7, acknowledgedBelow: 3 } as const
const ann = { kind: "web", id: "änn" } as const
const server = { kind: "client", id: "server" } as const
const key = { key: "order 1", digest: 42 }
const body = Uint8Array.of(1, 2, 3, 4, 5)

it.each([{}, { caller: ann }, { key }, { caller: { ...server, mayUseReserve: true }, key }])(
  "an envelope with %j is parsed as it was encoded, with and without a session",
  (headers) => {
    const call = { ...headers, body }
    expect(Envelope.parse(Envelope.encode(call))).toEqual(call)
    expect(Envelope.parseRecord(Envelope.encode({ ...call, session }))).toEqual({ ...call, session })
  }
)

it("a client that forwards a web user owns the session, and the user is the caller", () => {
  const record = Envelope.addOwner(Envelope.encode({ session, caller: ann, key, body }), server)
  expect(Envelope.parseRecord(record)).toEqual({
    session: { ...session, owner: "server" },
    caller: { ...ann, via: server },
    key,
    body
  })
})

it.each([
  [server, server],
  [ann, server],
  [ann, ann]
])("after %j, a header that names %j stays in the body", (caller, claimed) => {
  const forged = { caller, body: Envelope.encode({ caller: claimed, body }) }
  expect(Envelope.parse(Envelope.encode(forged))).toEqual(forged)
})

it.each([{ caller: ann }, { key }])(
  "the header %j is refused if it ends anywhere after its marker",
  (header) => {
    const bytes = Envelope.encode({ ...header, body: new Uint8Array() })
    for (let end = 4; end < bytes.byteLength; end++)
      expect(() => Envelope.parse(bytes.subarray(0, end))).toThrow("is truncated")
  }
)

it.each([{ caller: ann }, { key }, { body }])(
  "a record that closes a session is refused with %j",
  (extra) => {
    const record = Envelope.encode({
      session: { _tag: "Close", session: id },
      body: new Uint8Array(),
      ...extra
    })
    for (const bytes of [record, Envelope.addOwner(record, server)])
      expect(() => Envelope.parseRecord(bytes)).toThrow("unexpected bytes")
  }
)
