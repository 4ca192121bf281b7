/**
 * `EtcdError.kind` lets a client recognize a few errors that their gRPC code alone does not identify. It is
 * derived from the message, and is `undefined` for all other errors.
 */
import { expect, it } from "vitest"
import * as EtcdError from "../../src/internal/protocol/EtcdError.ts"

it.each([
  ["Compacted", EtcdError.compacted],
  ["EmptyUser", EtcdError.emptyUser],
  ["LeaderChanged", EtcdError.known("Unavailable", "leader changed")],
  ["NoLeader", EtcdError.noLeader],
  // This message comes from grpc-js, and not from the server.
  ["NotConnected", EtcdError.make("Unavailable", "No connection established. Last error: ECONNREFUSED")],
  ["Stopped", EtcdError.stopped],
  ["TooManyRequests", EtcdError.tooManyRequests],
  [undefined, EtcdError.futureRevision],
  [undefined, EtcdError.timedOut]
])("`kind` is %s for the error %s", (kind, error) => {
  expect(error.kind).toBe(kind)
})
