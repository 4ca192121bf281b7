/**
 * The switch to version 2 of `ClusterMachine`, for workflows that version 0 has stored without the links to
 * the children that they share. `tests/release/formats.test.ts` opens real directories of earlier releases.
 */
import { assert, it } from "vitest"
import { structure } from "../../src/internal/machine/ClusterSnapshot.ts"
import { ClusterState } from "../../src/internal/machine/ClusterState.ts"

import { bug, completed, declined, failed, setUp, suspended } from "../support/WorkflowsByHand.ts"

/** How many workflows one command upgrades, as in `Upgrade.ts`. */
const batchSize = 200

/** An order has read a charge and stopped with `result`. A mail has ended after that. */
const setUpShared = (result?: { readonly _tag: string }) => {
  const machine = setUp(0)
  for (const id of ["charge", "unrelated"]) machine.store(id, completed)
  machine.ask("order")
  machine.ask("charge", "order")
  if (result !== undefined) machine.stop("order", result)
  machine.pass(0.1)
  machine.store("mail", completed)
  machine.switchTo(2)
  machine.pass()
  return machine
}

it("a sleeping workflow keeps all that ended before it, until its replay has shown which it needs", () => {
  const { ask, expire, stateOf, stop } = setUpShared(suspended)
  assert.deepStrictEqual(expire(), ["charge", "order", "unrelated"])
  assert.strictEqual(stateOf("order"), "running")

  ask("charge", "order")
  stop("order", suspended)
  assert.deepStrictEqual([expire(), stateOf("order")], [["charge", "order"], "suspended"])
})

it("a workflow that was running at the switch is replayed once more", () => {
  const { ask, expire, stateOf, stop } = setUpShared()
  ask("trigger")
  stop("order", suspended)
  assert.deepStrictEqual([expire(), stateOf("order")], [["charge", "mail", "order", "unrelated"], "running"])

  ask("charge", "order")
  stop("order", suspended)
  assert.deepStrictEqual([expire(), stateOf("order")], [["charge", "order"], "suspended"])
})

it("a replay that dies before it has asked for its child still keeps it", () => {
  const { expire, stop } = setUpShared(suspended)
  expire()
  stop("order", failed(bug))
  assert.include(expire(), "charge")
})

it("a dead workflow keeps all that ended before it, until it is deleted", () => {
  const { apply, expire } = setUpShared(failed(bug))
  assert.deepStrictEqual(expire(), ["charge", "order", "unrelated"])
  apply({ _tag: "DeleteWorkflow", id: "order", force: false })
  assert.deepStrictEqual(expire(), ["order"])
})

it("a workflow with a declared error expires with all that it may have read", () => {
  assert.deepStrictEqual(setUpShared(failed(declined)).expire(), [])
})

it("each command upgrades one batch, nothing expires before the last, and a snapshot has the progress", () => {
  const { ask, pass, state, stateOf, store, switchTo } = setUp(0)
  store("charge", completed)
  store("oldest order", suspended)
  // These fill two batches, which go from the newest to the oldest.
  for (let i = 0; i < 2 * batchSize; i++) store(`order ${i}`, i < batchSize ? completed : suspended)
  const { bytes } = state().messages
  switchTo(2)
  pass()

  ask("charge")
  const running = state()
    .messages.workflows.counts()
    .find((count) => count.state === "running")
  assert.deepStrictEqual([running?.count, stateOf("charge")], [batchSize, "completed"])
  assert.isAtMost(state().messages.bytes, bytes)

  const restoring = structure.restore({ index: 0, version: 2 })
  for (const chunk of structure.snapshot(state())) restoring.add(chunk)
  assert.deepStrictEqual(restoring.finish(new ClusterState()).records(), state().records())

  for (let i = 0; i < 2; i++) ask("charge")
  assert.deepStrictEqual(["oldest order", "charge"].map(stateOf), ["running", "completed"])
})
