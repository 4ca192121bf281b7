/** Which workflows versions 0 and 1 of `ClusterMachine` keep. Stored logs are replayed by these rules. */
import { assert, describe, it } from "vitest"
import { bug, completed, declined, failed, setUp, suspended } from "../support/WorkflowsByHand.ts"

it.each([
  { version: 0, kept: [] },
  { version: 1, kept: ["died", "died in a compensation"] }
])("after the retention, version $version keeps the workflows $kept", ({ kept, version }) => {
  const { expire, pass, store } = setUp(version)
  store("died", failed(bug))
  store("died in a compensation", failed(declined, bug))
  store("declined", failed(declined))
  store("completed", completed)
  pass()
  assert.deepStrictEqual(expire(), kept)
})

it.each([0, 1])("version %i keeps a child until the parent that has started it has ended", (version) => {
  const { apply, expire, pass, runOf, stop, store } = setUp(version)
  store("parent", suspended)
  store("child", completed, "parent")
  pass()
  assert.deepStrictEqual(expire(), ["child", "parent"])

  apply({ _tag: "ResetRequest", id: runOf("parent")!.id, expectedReplyId: null })
  stop("parent", failed(declined))
  assert.deepStrictEqual(expire(), ["parent"])
})

it("the descendants that a retry would ask for are kept with a dead workflow, and deleted with it", () => {
  const { apply, expire, pass, store } = setUp(1)
  store("parent", failed(bug))
  store("completed child", completed, "parent")
  store("failed child", failed(declined), "parent")
  store("of the completed child", completed, "completed child")
  store("of the failed child", completed, "failed child")
  pass()
  assert.deepStrictEqual(expire(), ["completed child", "failed child", "of the failed child", "parent"])

  apply({ _tag: "DeleteWorkflow", id: "parent", force: false })
  assert.deepStrictEqual(expire(), [])
})

describe("a workflow that asks for a child which has already ended", () => {
  const setUpShared = (version: number, options?: { detached: boolean }) => {
    const machine = setUp(version)
    machine.store("child", completed)
    machine.ask("parent")
    machine.ask("child", "parent", options)
    return machine
  }

  it.each([
    { version: 0, kept: ["parent"] },
    { version: 1, kept: ["child", "parent"] }
  ])("keeps $kept after the retention in version $version", ({ kept, version }) => {
    const { expire, pass } = setUpShared(version)
    pass()
    assert.deepStrictEqual(expire(), kept)
  })

  it("prevents the deletion of that child", () => {
    const { apply, expire } = setUpShared(1)
    apply({ _tag: "DeleteWorkflow", id: "child", force: false })
    assert.deepStrictEqual(expire(), ["child", "parent"])
  })

  it("is deleted without the child, if it has detached the child", () => {
    const { apply, expire } = setUpShared(1, { detached: true })
    apply({ _tag: "DeleteWorkflow", id: "parent", force: true })
    assert.deepStrictEqual(expire(), ["child"])
  })
})
