import * as RaftError from "@effect-raft/core/RaftError"
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import { expect, it } from "vitest"

it.each([
  ["BadRequest", new RaftError.InvalidQuery({ detail: "" })],
  ["CallFailed", new RaftError.QueryStalled({ detail: "" })],
  ["CallFailed", new RaftError.MachineNotActive({ machine: "a", isRemoved: true, lacking: [] })],
  ["Unavailable", new RaftError.NoLeader({ waitedMillis: 1 })],
  ["Unavailable", new RaftError.Unreachable({ waitedMillis: 0, detail: "" })],
  ["OutcomeUnknown", new RaftError.OutcomeUnknown({ detail: "" })]
])("a route answers %s for %s", (expected, reason) => {
  expect(NodeHttp.toFailure(RaftError.fromReason(reason)).error).toBe(expected)
})
