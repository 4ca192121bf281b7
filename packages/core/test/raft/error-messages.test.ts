/** The advice in the messages of errors. */
import { expect, it } from "vitest"
import * as Errors from "../../src/RaftError.ts"
import * as LogIndex from "../../src/internal/raft/model/LogIndex.ts"
import * as Membership from "../../src/internal/raft/model/Membership.ts"
import { NodeId } from "../../src/internal/raft/model/NodeId.ts"
import { withSteps } from "../../src/internal/util/ErrorText.ts"

const [index, nodeId] = [LogIndex.LogIndex.make(7), NodeId.make("n4")]
const engine = { name: "SQLite 3", runtime: "Node.js 26" }
const fields = {
  index,
  detail: "why",
  machine: "app/Bank",
  migration: "migration 2",
  version: 1,
  supported: 0
}

/** The type demands an entry for each reason that is added later. */
const stops: Record<
  Exclude<Errors.NodeStopped["cause"]["_tag"], "ShuttingDown"> | "IncompatibleSchema",
  ReadonlyArray<Error>
> = {
  StorageFailure: [new Errors.StorageFailure(fields)],
  MachineFailure: [
    new Errors.MachineFailure(fields),
    new Errors.MachineFailure({ index, detail: withSteps("why", "Do this", "Do that"), hasAdvice: true })
  ],
  DuplicateNode: [new Errors.DuplicateNode(fields)],
  InvariantBroken: [new Errors.InvariantBroken(fields)],
  BinaryTooOld: [new Errors.BinaryTooOld(fields)],
  IncompatibleSchema: [{}, { firstVersion: 2 }, { importedMigrations: 2 }].map(
    (more) => new Errors.IncompatibleSchema({ ...fields, ...more })
  ),
  MigrationFailed: [new Errors.MigrationFailed(fields)],
  MigrationChanged: [new Errors.MigrationChanged(fields)],
  EngineMismatch: [new Errors.EngineMismatch({ ...fields, own: engine, needed: engine })],
  StateDiverged: [new Errors.StateDiverged({ ...fields, others: [nodeId] })],
  HistoryChanged: [
    new Errors.HistoryChanged({ ...fields, fromIndex: index, toIndex: index, others: [], isOutvoted: false })
  ]
}

it.each(Object.entries(stops))("a node that stops with %s gives one list of numbered steps", (_, errors) => {
  for (const { message } of errors) expect(message.match(/What to do: \(1\) |\. \(2\) /g)).toHaveLength(2)
})

it("a learner that has never answered is not said to be catching up", () => {
  const describe = (matchIndex: LogIndex.LogIndex) =>
    Membership.describe({ _tag: "LearnerLags", nodeId, matchIndex, commitIndex: index })
  expect(describe(LogIndex.zero)).toMatch(/check that it is running.*can reach its address/)
  expect(describe(LogIndex.LogIndex.make(1))).toContain("try again when it has caught up")
})

it("a transfer whose outcome is unknown is not said to have failed", () => {
  const failure = { to: nodeId, detail: "why" }
  expect(new Errors.TransferFailed(failure).message).toContain("was not transferred")
  expect(new Errors.TransferFailed({ ...failure, hasBegun: true }).message).toContain(
    "may not have been transferred"
  )
})
