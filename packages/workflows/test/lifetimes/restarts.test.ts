/** Which children of a restarted workflow run again (see `Restarts.ts`). */
import { assert, expect, it } from "vitest"
import { bug, completed, failed, setUp } from "../support/WorkflowsByHand.ts"

const interrupted = failed({ _tag: "Interrupt" })

/** An order has failed after its charge had stopped with `chargeResult`, and has been restarted. */
const setUpRestart = (version: number, chargeResult: { readonly _tag: string } = completed) => {
  const machine = setUp(version)
  machine.ask("order")
  machine.store("charge", chargeResult, "order")
  machine.stop("order", failed(bug))
  machine.apply({ _tag: "RetryWorkflow", id: "order", fromStart: true })
  return machine
}

it.each([
  { interruptedIn: 2, askedIn: 2, state: "running" },
  { interruptedIn: 2, askedIn: 3, state: "completed" },
  { interruptedIn: 3, askedIn: 3, state: "completed" }
])(
  "after an interrupt in version $interruptedIn, someone else's request in version $askedIn leaves the child $state",
  ({ askedIn, interruptedIn, state }) => {
    const { ask, stateOf, stop, switchTo } = setUpRestart(interruptedIn)
    stop("order", interrupted)
    switchTo(askedIn)
    ask("charge")
    assert.strictEqual(stateOf("charge"), state)
  }
)

it("after an interrupt, a failed child can be retried by itself", () => {
  const { apply, stateOf, stop } = setUpRestart(3, failed(bug))
  stop("order", interrupted)
  apply({ _tag: "RetryWorkflow", id: "charge", fromStart: false })
  assert.strictEqual(stateOf("charge"), "running")
})

it("if the restarted workflow fails instead, its retry still restarts the child", () => {
  const { apply, ask, stateOf, stop } = setUpRestart(3)
  stop("order", failed(bug))
  apply({ _tag: "RetryWorkflow", id: "order", fromStart: false })
  ask("charge", "order")
  assert.strictEqual(stateOf("charge"), "running")
})

it.each([
  { version: 2, state: "running" },
  { version: 3, state: "completed" }
])(
  "in version $version, a restart leaves a grandchild that an expired workflow had started $state",
  ({ state, version }) => {
    const { apply, ask, expire, pass, stateOf, stop, store } = setUp(version)
    ask("order")
    // An unrelated payment starts the charge, which ends later, and so outlives that payment.
    ask("payment")
    ask("charge", "payment")
    stop("payment", completed)
    pass(0.5)
    stop("charge", completed)
    pass(0.5)
    assert.deepStrictEqual(expire(), ["charge", "order"])

    // The order's own payment has the same key, and only reads the charge.
    ask("payment", "order")
    ask("charge", "payment")
    stop("payment", completed)
    stop("order", failed(bug))
    apply({ _tag: "RetryWorkflow", id: "order", fromStart: true })
    store("payment", completed, "order")
    ask("charge", "payment")
    assert.strictEqual(stateOf("charge"), state)
  }
)

it("a second restart still covers a marked grandchild that is older than its replaced starter", () => {
  const { apply, ask, stop, store } = setUp()
  ask("order")
  ask("payment", "order")
  ask("charge", "payment")
  store("receipt", completed, "charge")
  for (const id of ["charge", "payment", "order"]) stop(id, failed(bug))
  apply({ _tag: "RetryWorkflow", id: "order", fromStart: true })
  store("payment", failed(bug), "order")
  stop("order", failed(bug))

  apply({ _tag: "DeleteWorkflow", id: "receipt", force: false })
  expect(apply({ _tag: "RetryWorkflow", id: "order", fromStart: true })).toMatchObject({
    value: { reason: expect.stringContaining("receipt was deleted") as unknown }
  })
})

const restartOrder = { _tag: "RetryWorkflow", id: "order", fromStart: true } as const

it.each([
  { version: 2, asker: undefined, state: "running" },
  { version: 3, asker: undefined, state: "failed" },
  { version: 3, asker: "receipt", state: "failed" },
  { version: 3, asker: "order", state: "running" }
])(
  "in version $version, if the first request for the marked child has the parent $asker, a second restart leaves the order $state",
  ({ asker, state, version }) => {
    const { apply, ask, stateOf, stop, store } = setUpRestart(version)
    ask("receipt")
    store("charge", completed, asker)
    ask("charge", "order")
    stop("order", failed(bug))
    apply(restartOrder)
    assert.strictEqual(stateOf("order"), state)
  }
)

it("a second restart needs force if someone else has asked first for a marked grandchild", () => {
  const { apply, ask, stateOf, stop, store } = setUp()
  const payAndFail = () => {
    ask("payment", "order")
    store("charge", completed, "payment")
    stop("payment", completed)
    stop("order", failed(bug))
  }
  ask("order")
  payAndFail()
  apply(restartOrder)
  store("charge", completed)
  payAndFail()

  expect(apply(restartOrder)).toMatchObject({
    value: { reason: expect.stringContaining("someone else started a child of Order payment") as unknown }
  })
  apply({ ...restartOrder, force: true })
  assert.strictEqual(stateOf("order"), "running")
})

it("as the guide warns, a restart repeats an expired workflow that a completed child had detached", () => {
  const { apply, ask, expire, pass, stateOf, stop } = setUp()
  ask("order")
  ask("checkout", "order")
  ask("payout", "checkout", { detached: true })
  for (const id of ["payout", "checkout"]) stop(id, completed)
  stop("order", failed(bug))
  pass()
  assert.deepStrictEqual(expire(), ["checkout", "order"])

  apply(restartOrder)
  ask("checkout", "order")
  assert.strictEqual(stateOf("checkout"), "running")
  ask("payout", "checkout", { detached: true })
  assert.strictEqual(stateOf("payout"), "running")
})
