/** What an operator may do with a child depends on the workflow that has started it. */
import { assert, describe, expect, it } from "vitest"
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
