/** The rules in `Lifetimes.ts`, one by one: when a workflow expires, and what a deletion leaves. */
import { assert, describe, expect, it } from "vitest"
import { clockType } from "../../src/internal/machine/Message.ts"
import { bug, completed, declined, entityType, failed, setUp, suspended } from "../support/WorkflowsByHand.ts"

describe("expiry", () => {
  it("keeps only the workflows that are unfinished, or that a defect has ended", () => {
    const { expire, pass, store } = setUp()
    store("sleeping", suspended)
    store("died", failed(declined, bug))
    store("declined", failed(declined))
    store("completed", completed)
    pass(0.9)
    assert.lengthOf(expire(), 4)
    pass(0.1)
    assert.deepStrictEqual(expire(), ["died", "sleeping"])
  })

  it("counts from a result that has arrived after the workflow's end", () => {
    const { approve, expire, pass, store } = setUp()
    store("refund", failed(declined))
    pass(0.5)
    approve("refund")
    pass(0.9)
    assert.deepStrictEqual(expire(), ["refund"])
    pass(0.1)
    assert.deepStrictEqual(expire(), [])
  })

  it("leaves a result that comes after it to the next workflow, even if the old one is still stored", () => {
    const { approve, ask, pass, state, stateOf, store } = setUp()
    // Each request checks only the first two workflows for expiry.
    for (const id of ["a", "b", "c", "d", "refund"]) store(id, completed)
    pass()
    approve("refund")
    ask("refund")
    assert.strictEqual(stateOf("refund"), "running")
    expect(state().messages.ofEntity(entityType, "refund")).toMatchObject([
      { tag: "deferred" },
      { tag: "run" }
    ])
  })

  it("waits for a job that is in its queue", () => {
    const { completeJob, expire, offerJob, pass, store } = setUp()
    store("refund", failed(declined))
    offerJob("refund")
    pass(2)
    assert.deepStrictEqual(expire(), ["refund"])
    completeJob()
    assert.deepStrictEqual(expire(), [])
  })

  it("keeps a child while a parent that has failed later can be retried, and takes both together", () => {
    const { ask, expire, pass, stateOf, stop, store } = setUp()
    ask("order")
    store("charge", completed, "order")
    pass()
    stop("order", failed(declined))
    pass(0.9)
    assert.deepStrictEqual(expire(), ["charge", "order"])

    // These two come before the order in the checks for expiry, so only its link to the charge deletes it.
    for (const id of ["a", "b"]) store(id, completed)
    pass()
    ask("charge")
    assert.deepStrictEqual([stateOf("charge"), stateOf("order")], ["running", undefined])
  })

  it("keeps a child for a workflow that has only read it, until that completes", () => {
    const { ask, expire, pass, state, stop, store } = setUp()
    store("charge", completed)
    ask("report")
    ask("charge", "report")
    pass()
    assert.deepStrictEqual(expire(), ["charge", "report"])
    stop("report", completed)
    assert.lengthOf(state().messages.ofEntity(entityType, "charge"), 1, "the hold is gone")
    assert.deepStrictEqual(expire(), ["report"])
  })

  it("takes failed workflows that have asked for each other", () => {
    const { ask, expire, pass, stop } = setUp()
    ask("a")
    ask("b", "a")
    ask("a", "b")
    for (const id of ["a", "b"]) stop(id, failed(declined))
    pass()
    assert.deepStrictEqual(expire(), [])
  })
})

describe("a deletion", () => {
  const setUpDeletion = () => {
    const machine = setUp()
    return {
      ...machine,
      remove: (id: string, force = false) => machine.apply({ _tag: "DeleteWorkflow", id, force })
    }
  }

  it("keeps the key taken for the retention, however often the workflow is started", () => {
    const { ask, pass, remove, stateOf, store } = setUpDeletion()
    store("order", failed(bug))
    pass()
    remove("order")
    pass(0.9)
    ask("order")
    assert.strictEqual(stateOf("order"), "deleted")
    pass(0.1)
    ask("order")
    assert.strictEqual(stateOf("order"), "running")
  })

  it("drops a late result, and then keeps the key for another retention", () => {
    const { approve, expire, pass, remove, state, store } = setUpDeletion()
    store("refund", suspended)
    remove("refund", true)
    pass(0.9)
    approve("refund")
    assert.lengthOf(state().messages.ofEntity(entityType, "refund"), 1)
    pass(0.9)
    assert.deepStrictEqual(expire(), ["refund"])
    pass(0.1)
    assert.deepStrictEqual(expire(), [])
  })

  it("changes neither the workflow's own child nor one that it has only read", () => {
    const { ask, remove, stateOf, stop, store } = setUpDeletion()
    store("charge", completed)
    ask("report")
    ask("charge", "report")
    store("page", suspended, "report")
    stop("report", failed(bug))
    remove("report")
    assert.deepStrictEqual(["report", "charge", "page"].map(stateOf), ["deleted", "completed", "suspended"])
  })

  it("lets a workflow that still runs start neither a child nor a job", () => {
    const { ask, offerJob, remove, state, stateOf } = setUpDeletion()
    ask("order")
    remove("order", true)
    ask("charge", "order")
    offerJob("order")
    assert.isUndefined(stateOf("charge"))
    assert.isEmpty(Array.from(state().queues.records()))
  })

  it("is refused even with force while an unfinished parent waits, but not for a detached child", () => {
    const { ask, remove, stateOf } = setUpDeletion()
    ask("order")
    ask("parcel", "order")
    ask("mail", "order", { detached: true })
    for (const id of ["parcel", "mail"]) remove(id, true)
    assert.deepStrictEqual(["parcel", "mail"].map(stateOf), ["running", "deleted"])
  })

  it("is possible for workflows that wait for each other", () => {
    const { ask, remove, stateOf } = setUpDeletion()
    ask("a")
    ask("b", "a")
    ask("a", "b")
    for (const id of ["a", "b"]) remove(id, true)
    assert.deepStrictEqual(["a", "b"].map(stateOf), ["deleted", "deleted"])
  })

  it.each([false, true])("of a child ends its parent's retries, with fromStart %s", (fromStart) => {
    const { apply, ask, expire, pass, remove, stateOf, stop, store } = setUpDeletion()
    ask("order")
    store("charge", completed, "order")
    stop("order", failed(bug))
    remove("charge")
    pass(2)
    assert.deepStrictEqual(expire(), ["charge", "order"])
    apply({ _tag: "RetryWorkflow", id: "order", fromStart })
    assert.strictEqual(stateOf("order"), "failed")
  })
})

it("MessageRetention and clearAddress delete nothing of a workflow", () => {
  const { apply, pass, stateOf, store } = setUp()
  store("order", completed)
  pass(0.5)
  const refused = { value: { _tag: "RetentionRefused" } }
  const byAge = { _tag: "DeleteFinished", beforeMillis: 1e15, limit: 10 } as const
  expect(apply({ ...byAge, entityType })).toMatchObject(refused)
  expect(apply({ ...byAge, entityType: clockType })).toMatchObject(refused)
  expect(apply({ _tag: "DeleteEntity", entityType, entityId: "order" })).toMatchObject(refused)
  assert.strictEqual(stateOf("order"), "completed")
})
