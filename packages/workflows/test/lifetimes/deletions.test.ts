/** Which workflows an operator can delete only with `force` (see `Deletions.ts`). */
import { assert, describe, expect, it } from "vitest"
import { blockedErrorName } from "../../src/internal/workflows/Outcome.ts"
import { declined, setUp } from "../support/WorkflowsByHand.ts"

const blocked = { _tag: "Die", defect: { name: blockedErrorName } }
const deleteOrder = { _tag: "DeleteWorkflow", id: "order", force: false } as const

describe.each([
  { stopper: "its runner", reason: blocked },
  { stopper: "SuspendOnFailure", reason: declined }
])("a workflow that $stopper has suspended as failed", ({ reason }) => {
  const suspendedAsFailed = { _tag: "Suspended", cause: [reason], failed: true }

  it("is deleted only with force", () => {
    const { apply, stateOf, store } = setUp()
    store("order", suspendedAsFailed)
    expect(apply(deleteOrder)).toMatchObject({
      value: { reason: expect.stringContaining("force the deletion to skip its compensations") as unknown }
    })
    apply({ ...deleteOrder, force: true })
    assert.strictEqual(stateOf("order"), "deleted")
  })

  it("is deleted without force in version 2", () => {
    const { apply, stateOf, store } = setUp(2)
    store("order", suspendedAsFailed)
    apply(deleteOrder)
    assert.strictEqual(stateOf("order"), "deleted")
  })
})
