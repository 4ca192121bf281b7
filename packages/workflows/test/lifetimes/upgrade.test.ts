/**
 * The switch to version 2 or 3 of `ClusterMachine`, for workflows that version 0 has stored without the links
 * to the children that they share. `tests/release/formats/workflows.process.test.ts` opens real directories
 * of earlier releases.
 */
import * as MachineReads from "@effect-raft/core/internal/machines/host/MachineReads"
import { assert, describe, it, vi } from "vitest"
import { ClusterMachine } from "../../src/ClusterMachine.ts"
import { structure } from "../../src/internal/machine/ClusterSnapshot.ts"
import { ClusterState } from "../../src/internal/machine/ClusterState.ts"
import { deferredKey } from "../../src/internal/workflows/Runs.ts"
import { generousLimits } from "../support/Meta.ts"
import { bug, completed, declined, entityType, failed, setUp, suspended } from "../support/WorkflowsByHand.ts"

// How many workflows one command upgrades, and how many are replayed at a time, as in `Upgrade.ts`.
const batchSize = 200
const maxReplays = 32

/** An order has read a charge and stopped with `result`. A mail has ended after that. */
const setUpShared = (version: number, result?: { readonly _tag: string }) => {
  const machine = setUp(0)
  for (const id of ["charge", "unrelated"]) machine.store(id, completed)
  machine.ask("order")
  machine.ask("charge", "order")
  if (result !== undefined) machine.stop("order", result)
  machine.pass(0.1)
  machine.store("mail", completed)
  machine.switchTo(version)
  machine.pass()
  return machine
}

describe.each([2, 3])("after the switch to version %i", (version) => {
  it("a sleeping workflow keeps all that ended before it, until its replay has shown which it needs", () => {
    const { ask, expire, stateOf, stop } = setUpShared(version, suspended)
    assert.deepStrictEqual(expire(), ["charge", "order", "unrelated"])
    assert.strictEqual(stateOf("order"), "running")

    ask("charge", "order")
    stop("order", suspended)
    assert.deepStrictEqual([expire(), stateOf("order")], [["charge", "order"], "suspended"])
  })

  it("a workflow that was running at the switch is replayed once more", () => {
    const { ask, expire, stateOf, stop } = setUpShared(version)
    ask("trigger")
    stop("order", suspended)
    assert.deepStrictEqual(
      [expire(), stateOf("order")],
      [["charge", "mail", "order", "unrelated"], "running"]
    )

    ask("charge", "order")
    stop("order", suspended)
    assert.deepStrictEqual([expire(), stateOf("order")], [["charge", "order"], "suspended"])
  })

  it("a replay that dies before it has asked for its child still keeps it", () => {
    const { expire, stop } = setUpShared(version, suspended)
    expire()
    stop("order", failed(bug))
    assert.include(expire(), "charge")
  })

  it("a workflow with a declared error expires with all that it may have read", () => {
    assert.deepStrictEqual(setUpShared(version, failed(declined)).expire(), [])
  })

  it("a workflow that is interrupted before its replay has ended loses its blanket hold", () => {
    const { expire, stop } = setUpShared(version, suspended)
    expire()
    stop("order", failed({ _tag: "Interrupt" }))
    assert.deepStrictEqual(expire(), ["order"])
  })
})

it("in version 2, a dead workflow keeps all that ended before it, until it is deleted", () => {
  const { apply, expire } = setUpShared(2, failed(bug))
  assert.deepStrictEqual(expire(), ["charge", "order", "unrelated"])
  apply({ _tag: "DeleteWorkflow", id: "order", force: false })
  assert.deepStrictEqual(expire(), ["order"])
})

/** Three batches of workflows have failed with a declared error, and all are past their retention. */
const setUpDeclined = (storeFirst: (machine: ReturnType<typeof setUp>) => void) => {
  const machine = setUp(1)
  storeFirst(machine)
  for (let i = 0; i < 3 * batchSize; i++) {
    machine.pass(0.001)
    machine.store(`order ${i}`, failed(declined))
  }
  machine.switchTo(2)
  while (machine.state().upgrade._tag !== "AllHoldsAdded") machine.ask("trigger")
  machine.pass()
  return machine
}

it("in version 2, many failed workflows from before the switch expire in batches, although a dead one is older", () => {
  const { ask, state, stateOf } = setUpDeclined(({ store }) => {
    for (let i = 0; i < 10; i++) store(`charge ${i}`, completed)
    store("dead", failed(bug))
  })
  const remaining = Array.from({ length: 4 }, () => {
    ask("trigger")
    return state().messages.workflows.blanketHolds.size
  })
  assert.deepStrictEqual(remaining, [2 * batchSize + 1, batchSize + 1, 1, 1])
  assert.strictEqual(stateOf("charge 0"), "completed")
})

it("a command does not visit every failed workflow, while a sleeping parent keeps the newest of them", () => {
  const { ask, state, stateOf, stop } = setUpDeclined((machine) => machine.ask("parent"))
  ask(`order ${3 * batchSize - 1}`, "parent")
  // The first suspension wakes the parent again, and the second ends its own blanket hold.
  stop("parent", suspended)
  stop("parent", suspended)
  const lookups = vi.spyOn(state().messages, "withKey")
  ask("trigger")
  assert.isBelow(lookups.mock.calls.length, 20)
  assert.strictEqual(stateOf("order 0"), "failed")
})

it("only a few workflows are replayed at a time, and those that hang don't block the others", () => {
  const { ask, pass, state, stateOf, stop, store, switchTo } = setUp(1)
  const orders = Array.from({ length: 3 * maxReplays }, (_, i) => `order ${i}`)
  for (const id of orders) store(id, suspended)
  const running = () => orders.filter((id) => stateOf(id) === "running")
  switchTo(2)

  for (let i = 0; i < 2; i++) ask("trigger")
  const hanging = running()
  assert.lengthOf(hanging, maxReplays)
  pass(0.1)
  ask("trigger")
  assert.lengthOf(running(), 2 * maxReplays)

  // Each reply wakes the next workflow.
  for (let i = 0; i < 2 * maxReplays; i++)
    stop(
      running().find((id) => !hanging.includes(id))!,
      suspended
    )
  assert.deepStrictEqual([running(), state().messages.workflows.blanketHolds.size], [hanging, maxReplays])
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
  const holds = state().messages.workflows.blanketHolds.size
  assert.deepStrictEqual([holds, stateOf("charge")], [batchSize, "completed"])
  assert.isAtMost(state().messages.bytes, bytes)

  const restoring = structure.restore({ index: 0, version: 2 })
  for (const chunk of structure.snapshot(state())) restoring.add(chunk)
  assert.deepStrictEqual(restoring.finish(new ClusterState()).records(), state().records())

  for (let i = 0; i < 2; i++) ask("charge")
  assert.deepStrictEqual([state().upgrade._tag, stateOf("charge")], ["AllHoldsAdded", "completed"])
})

it("the time at which a request was saved can be read before the switch to version 3", () => {
  const { approve, instance, pass } = setUp(2)
  pass()
  approve("order")
  const { machine } = ClusterMachine.internals
  const primaryKey = deferredKey({ entityType, entityId: "order" }, "approval")
  const query = { _tag: "SavedMillis", primaryKey }
  const answer = MachineReads.ask(machine, instance.view(), machine.query.encode(query))
  assert.strictEqual(machine.decodeAnswer("SavedMillis", answer).value, generousLimits.keepFinishedMillis)
})
