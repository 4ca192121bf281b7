/**
 * Tests `NodeHttp.toFailure`, which chooses the error with which an HTTP route answers when a call to the
 * node has failed. Only the kind of reason matters here, so most fields of the reasons are placeholders.
 */
import * as RaftError from "@effect-raft/core/RaftError"
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import { expect, it } from "vitest"

it.each([
  // The client's request is wrong.
  { reason: new RaftError.InvalidQuery({ detail: "" }), expected: "BadRequest" },
  // The call had no effect, but is not worth retrying.
  { reason: new RaftError.QueryStalled({ detail: "" }), expected: "CallFailed" },
  {
    reason: new RaftError.MachineNotActive({ machine: "a", isRemoved: true, lacking: [] }),
    expected: "CallFailed"
  },
  // The call had no effect, and the client can retry it.
  { reason: new RaftError.NoLeader({ waitedMillis: 1 }), expected: "Unavailable" },
  { reason: new RaftError.Unreachable({ waitedMillis: 0, detail: "" }), expected: "Unavailable" },
  // The call may have taken effect.
  { reason: new RaftError.OutcomeUnknown({ detail: "" }), expected: "OutcomeUnknown" }
])("a call that fails with $reason._tag is answered with $expected", ({ expected, reason }) => {
  expect(NodeHttp.toFailure(RaftError.fromReason(reason)).error).toBe(expected)
})
