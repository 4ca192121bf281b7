/** In version 3 of `ClusterMachine`, the blanket hold of a failed workflow lapses (see `Lapses.ts`). */
import { assert, describe, expect, it } from "vitest"
import { bug, completed, declined, failed, setUp, suspended } from "../support/WorkflowsByHand.ts"

/** How many holds lapse in one command, as in `Lapses.ts`. */
const maxLapsesPerCommand = 200

const suspendedOnFailure = { _tag: "Suspended", cause: [bug], failed: true }
const refusedAsLapsed = {
  value: { reason: expect.stringContaining("started by an earlier release") as unknown }
}

/**
 * Under version 0, an order has read a charge that someone else had started, has started a parcel, and has
 * stopped with `result`. The cluster then switches to `version`, and adds its blanket holds.
 */
const setUpOrder = (result: { readonly _tag: string }, version = 3) => {
  const machine = setUp(0)
  machine.store("charge", completed)
  machine.ask("order")
  machine.ask("charge", "order")
  machine.store("parcel", completed, "order")
  machine.stop("order", result)
  machine.switchTo(version)
  machine.store("trigger", completed)
  return machine
}

describe.each([
  { kind: "has died", result: failed(bug) },
  { kind: "is suspended on its failure", result: suspendedOnFailure }
])("a workflow from an earlier release that $kind", ({ result }) => {
  it.each([2, 3])(
    "keeps only its own child after keepFinished, if version %i has added its hold",
    (version) => {
      const { expire, pass, switchTo } = setUpOrder(result, version)
      switchTo(3)
      pass()
      assert.deepStrictEqual(expire(), ["order", "parcel"])
    }
  )

  it("can be retried without force until then", () => {
    const { apply, expire, pass, stateOf } = setUpOrder(result)
    pass(0.9)
    expire()
    apply({ _tag: "RetryWorkflow", id: "order", fromStart: false })
    assert.strictEqual(stateOf("order"), "running")
  })

  it.each([false, true])("needs force for a retry afterwards, with fromStart %s", (fromStart) => {
    const { apply, expire, pass, stateOf } = setUpOrder(result)
    pass()
    expire()
    expect(apply({ _tag: "RetryWorkflow", id: "order", fromStart })).toMatchObject(refusedAsLapsed)
    apply({ _tag: "RetryWorkflow", id: "order", fromStart, force: true })
    assert.strictEqual(stateOf("order"), "running")
  })

  it.each([false, true])("needs force only once, with fromStart %s", (fromStart) => {
    const { apply, expire, pass, stateOf, stop } = setUpOrder(result)
    pass()
    expire()
    apply({ _tag: "RetryWorkflow", id: "order", fromStart, force: true })
    stop("order", result)
    apply({ _tag: "RetryWorkflow", id: "order", fromStart })
    assert.strictEqual(stateOf("order"), "running")
  })
})

it("a workflow that has slept for long, and dies in its replay, keeps its hold for keepFinished from then", () => {
  const { expire, pass, stop } = setUpOrder(suspended)
  pass(5)
  stop("order", failed(bug))
  pass(0.9)
  assert.include(expire(), "charge")
  pass(0.1)
  assert.notInclude(expire(), "charge")
})

it("the hold of a workflow that no runner replays does not lapse", () => {
  const { expire, pass } = setUpOrder(suspended)
  pass(5)
  assert.include(expire(), "charge")
})

it("a child stays with its failed parent, while another workflow's hold covers only that parent", () => {
  const { ask, expire, pass, stop, store, switchTo } = setUp(0)
  ask("order")
  ask("parcel", "order")
  stop("order", failed(declined))
  pass(0.1)
  store("sleeping", suspended)
  pass(0.1)
  stop("parcel", completed)
  switchTo(3)
  pass(2)
  assert.deepStrictEqual(expire(), ["order", "parcel", "sleeping"])
})

it("a restart needs force if only the hold of a child that it would restart has lapsed", () => {
  const { apply, ask, expire, pass, runOf, stop, store, switchTo } = setUp(0)
  ask("order")
  store("parcel", failed(bug), "order")
  stop("order", suspended)
  switchTo(3)
  // The order loses its own hold by a replay, and fails much later.
  expire()
  stop("order", suspended)
  pass()
  apply({ _tag: "ResetRequest", id: runOf("order")!.id, expectedReplyId: null })
  stop("order", failed(bug))
  expire()
  expect(apply({ _tag: "RetryWorkflow", id: "order", fromStart: true })).toMatchObject(refusedAsLapsed)
})

it("the hold of a child lapses even after a restart has replaced the child's run", () => {
  const { apply, ask, expire, pass, stop, store, switchTo } = setUp(0)
  store("unrelated", completed)
  ask("order")
  store("parcel", failed(bug), "order")
  stop("order", failed(bug))
  switchTo(3)
  expire()
  apply({ _tag: "RetryWorkflow", id: "order", fromStart: true })
  store("parcel", failed(bug), "order")
  stop("order", failed(bug))
  pass()
  assert.deepStrictEqual(expire(), ["order", "parcel"])
})

it.each([
  { version: 2, kept: ["order", "parcel", "unrelated"] },
  { version: 3, kept: ["order", "parcel"] }
])(
  "in version $version, a child that a restart has replaced goes to sleep, and $kept stay",
  ({ kept, version }) => {
    const { apply, expire, pass, stop, store, switchTo, ask } = setUp(0)
    store("unrelated", completed)
    ask("order")
    store("parcel", failed(bug), "order")
    stop("order", failed(bug))
    switchTo(version)
    expire()
    apply({ _tag: "RetryWorkflow", id: "order", fromStart: true })
    store("parcel", suspended, "order")
    stop("order", suspended)
    pass()
    assert.deepStrictEqual(expire(), kept)
  }
)

it("holds lapse in batches, and their marks don't count against maxBytes", () => {
  const { ask, pass, state, store, switchTo } = setUp(1)
  for (let i = 0; i < 2 * maxLapsesPerCommand + 1; i++) store(`order ${i}`, failed(bug))
  switchTo(3)
  while (state().upgrade._tag !== "AllHoldsAdded") ask("trigger")
  const { bytes } = state().messages
  pass()
  const remaining = Array.from({ length: 3 }, () => {
    ask("trigger")
    return state().messages.workflows.blanketHolds.size
  })
  assert.deepStrictEqual(remaining, [maxLapsesPerCommand + 1, 1, 0])
  assert.strictEqual(state().messages.bytes, bytes)
})
