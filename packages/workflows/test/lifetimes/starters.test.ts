/** What an operator may do with a child depends on the workflow that has started it. */
import { assert, describe, expect, it } from "vitest"
import { blockedErrorName } from "../../src/internal/workflows/Outcome.ts"
import { compensatingName } from "../../src/internal/workflows/Runs.ts"
import { bug, completed, declined, failed, setUp } from "../support/WorkflowsByHand.ts"

type Machine = ReturnType<typeof setUp>

const refusedWith = (text: string) => ({ value: { reason: expect.stringContaining(text) as unknown } })

const compensate = ({ approve, stop }: Machine) => {
  approve("order", compensatingName)
  stop("order", failed(declined))
}

/** The ways in which an order can end so that its steps may have been undone. */
const endings: Record<string, (machine: Machine) => void> = {
  "has compensated": compensate,
  "was deleted": (machine) => {
    compensate(machine)
    machine.apply({ _tag: "DeleteWorkflow", id: "order", force: false })
  },
  "has expired": (machine) => {
    compensate(machine)
    machine.pass()
    assert.notInclude(machine.expire(), "order")
  },
  "has expired, and its key is in use again": (machine) => {
    endings["has expired"]!(machine)
    machine.store("order", completed)
  }
}

/** An order has started a charge, which has died. */
const setUpCharge = ({ detached = false, version = 3 } = {}) => {
  const machine = setUp(version)
  machine.ask("order")
  machine.ask("charge", "order", { detached })
  machine.stop("charge", failed(bug))
  return machine
}

describe.each(Object.entries(endings))("after the starter %s", (_, end) => {
  it.each([false, true])("a retry of its child needs force, with fromStart %s", (fromStart) => {
    const machine = setUpCharge()
    end(machine)
    const retry = { _tag: "RetryWorkflow", id: "charge", fromStart } as const
    expect(machine.apply(retry)).toMatchObject(refusedWith("force the retry (--force)"))
    machine.apply({ ...retry, force: true })
    assert.strictEqual(machine.stateOf("charge"), "running")
  })

  it("a retry of its detached child needs no force", () => {
    const machine = setUpCharge({ detached: true })
    end(machine)
    machine.apply({ _tag: "RetryWorkflow", id: "charge", fromStart: false })
    assert.strictEqual(machine.stateOf("charge"), "running")
  })

  it("a retry of a child that it had detached and later awaited needs force", () => {
    const machine = setUpCharge({ detached: true })
    machine.ask("charge", "order")
    end(machine)
    expect(machine.apply({ _tag: "RetryWorkflow", id: "charge", fromStart: false })).toMatchObject(
      refusedWith("force the retry (--force)")
    )
  })

  it("version 2 restarts its child without force", () => {
    const machine = setUpCharge({ version: 2 })
    end(machine)
    machine.apply({ _tag: "RetryWorkflow", id: "charge", fromStart: true })
    assert.strictEqual(machine.stateOf("charge"), "running")
  })
})

it("a retry needs no force if the starter has completed", () => {
  const { apply, stateOf, stop } = setUpCharge()
  stop("order", completed)
  apply({ _tag: "RetryWorkflow", id: "charge", fromStart: false })
  assert.strictEqual(stateOf("charge"), "running")
})

it("once a starter has read the result of a child that it had detached, that child can't change", () => {
  const { apply, ask } = setUpCharge({ detached: true })
  ask("charge", "order")
  expect(apply({ _tag: "RetryWorkflow", id: "charge", fromStart: false })).toMatchObject(
    refusedWith("may have acted on the failure")
  )
  expect(apply({ _tag: "DeleteWorkflow", id: "charge", force: false })).toMatchObject(
    refusedWith("needs its result")
  )
})

/** The result with which a runner suspends a workflow that it has blocked. */
const blocked = {
  _tag: "Suspended",
  cause: [{ _tag: "Die", defect: { name: blockedErrorName, message: "a call was refused" } }],
  failed: true
}

type Result = { readonly _tag: string }

/** In each case, an order has not ended, and the charge below it has stopped with `result`. */
const unfinishedOrders: Record<string, (machine: Machine, result: Result) => void> = {
  "its grandparent is compensating": ({ approve, ask, stop, store }, result) => {
    ask("order")
    ask("payment", "order")
    store("charge", result, "payment")
    stop("payment", result)
    approve("order", compensatingName)
  },
  "its parent is blocked": ({ ask, stop, store }, result) => {
    ask("order")
    store("charge", result, "order")
    stop("order", blocked)
  }
}

describe.each(Object.entries(unfinishedOrders))("while %s", (_, storeOrder) => {
  it.each([false, true])("a retry of a failed child needs force, with fromStart %s", (fromStart) => {
    const machine = setUp()
    storeOrder(machine, failed(bug))
    const retry = { _tag: "RetryWorkflow", id: "charge", fromStart } as const
    expect(machine.apply(retry)).toMatchObject(refusedWith("force the retry (--force)"))
    machine.apply({ ...retry, force: true })
    assert.strictEqual(machine.stateOf("charge"), "running")
  })

  it.each([
    { what: "a blocked child", result: blocked, version: 3 },
    { what: "a failed child", result: failed(bug), version: 2 }
  ])("version $version retries $what without force", ({ result, version }) => {
    const machine = setUp(version)
    storeOrder(machine, result)
    machine.apply({ _tag: "RetryWorkflow", id: "charge", fromStart: false })
    assert.strictEqual(machine.stateOf("charge"), "running")
  })
})
