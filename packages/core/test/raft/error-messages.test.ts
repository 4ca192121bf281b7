/**
 * Tests that the messages of errors give an operator the right advice. The errors are constructed directly,
 * with made-up fields.
 */
import { expect, it } from "vitest"
import * as Errors from "../../src/RaftError.ts"
import * as LogIndex from "../../src/internal/raft/model/LogIndex.ts"
import * as Membership from "../../src/internal/raft/model/Membership.ts"
import { NodeId } from "../../src/internal/raft/model/NodeId.ts"
import { withSteps } from "../../src/internal/util/ErrorText.ts"

const index = LogIndex.LogIndex.make(7)
const nodeId = NodeId.make("n4")
const engine = { name: "SQLite 3", runtime: "Node.js 26" }
/** Arbitrary values for the fields that the errors below need. Each error uses only some of them. */
const fields = {
  index,
  detail: "why",
  machine: "app/Bank",
  migration: "migration 2",
  version: 1,
  supported: 0
}

/**
 * For each failure that stops a node, one error for each variant of its message. If a reason is added to
 * `NodeStopped`, this does not compile until it has an entry. `ShuttingDown` is no failure, and needs no
 * advice.
 */
const errorsByReason: Record<
  Exclude<Errors.NodeStopped["cause"]["_tag"], "ShuttingDown"> | "IncompatibleSchema",
  ReadonlyArray<Error>
> = {
  StorageFailure: [new Errors.StorageFailure(fields)],
  MachineFailure: [
    new Errors.MachineFailure(fields),
    // This `detail` has steps of its own, so the message must not add a second list.
    new Errors.MachineFailure({ index, detail: withSteps("why", "Do this", "Do that"), hasAdvice: true })
  ],
  DuplicateNode: [new Errors.DuplicateNode(fields)],
  InvariantBroken: [new Errors.InvariantBroken(fields)],
  BinaryTooOld: [new Errors.BinaryTooOld(fields)],
  IncompatibleSchema: [
    new Errors.IncompatibleSchema(fields),
    new Errors.IncompatibleSchema({ ...fields, firstVersion: 2 }),
    new Errors.IncompatibleSchema({ ...fields, importedMigrations: 2 })
  ],
  MigrationFailed: [new Errors.MigrationFailed(fields)],
  MigrationChanged: [new Errors.MigrationChanged(fields)],
  EngineMismatch: [new Errors.EngineMismatch({ ...fields, own: engine, needed: engine })],
  StateDiverged: [new Errors.StateDiverged({ ...fields, others: [nodeId] })],
  HistoryChanged: [
    new Errors.HistoryChanged({ ...fields, fromIndex: index, toIndex: index, others: [], isOutvoted: false })
  ]
}

/** Matches the starts of the first two steps in "What to do: (1) Do this. (2) Do that". */
const firstTwoSteps = /What to do: \(1\) |\. \(2\) /g

it.each(Object.entries(errorsByReason))("the message of %s has one list of numbered steps", (_, errors) => {
  // A second list would give more than two matches.
  for (const { message } of errors) expect(message.match(firstTwoSteps)).toHaveLength(2)
})

it("a learner that has never answered is not said to be catching up", () => {
  /** Why a learner whose log matches the leader's only up to `matchIndex` cannot be promoted. */
  const describeLag = (matchIndex: LogIndex.LogIndex) =>
    Membership.describe({ _tag: "LearnerLags", nodeId, matchIndex, commitIndex: index })
  expect(describeLag(LogIndex.zero)).toMatch(/check that it is running.*can reach its address/)
  expect(describeLag(LogIndex.LogIndex.make(1))).toContain("try again when it has caught up")
})

it("a leadership transfer whose outcome is unknown is not said to have failed", () => {
  const failure = { to: nodeId, detail: "why" }
  expect(new Errors.TransferFailed(failure).message).toContain("was not transferred")
  // A transfer that has begun may still complete after its call has failed, for example by timing out.
  expect(new Errors.TransferFailed({ ...failure, hasBegun: true }).message).toContain(
    "may not have been transferred"
  )
})
