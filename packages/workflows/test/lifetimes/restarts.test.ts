/** What becomes of the children of a restarted workflow when that is interrupted (see `Restarts.ts`). */
import { assert, it } from "vitest"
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
