/** The kinds of errors that a client tells apart. */
import { expect, it } from "vitest"
import * as EtcdError from "../../src/internal/protocol/EtcdError.ts"

it.each([
  ["Compacted", EtcdError.compacted],
  ["EmptyUser", EtcdError.emptyUser],
  ["LeaderChanged", EtcdError.known("Unavailable", "leader changed")],
  ["NoLeader", EtcdError.noLeader],
  ["NotConnected", EtcdError.make("Unavailable", "No connection established. Last error: ECONNREFUSED")],
  ["Stopped", EtcdError.stopped],
  ["TooManyRequests", EtcdError.tooManyRequests],
  [undefined, EtcdError.futureRevision],
  [undefined, EtcdError.timedOut]
])("the kind %s is that of: %s", (kind, error) => {
  expect(error.kind).toBe(kind)
})
