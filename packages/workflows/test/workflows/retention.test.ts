/**
 * Which workflows outlive `keepFinished` in each version of `ClusterMachine`. The tests apply its commands by
 * hand, without a node or a runner.
 */
import type { CommandOf } from "@effect-raft/core/StateMachine"
import { assert, describe, it } from "vitest"
import { standalone } from "../../../../tests/support/fixtures/Standalone.ts"
import { ClusterMachine } from "../../src/ClusterMachine.ts"
import type { ClusterState } from "../../src/internal/machine/ClusterState.ts"
import { runKey } from "../../src/internal/machine/Message.ts"
import { parentField } from "../../src/internal/workflows/Runs.ts"
import { generousLimits, metaAt } from "../support/Meta.ts"

const entityType = "Workflow/Order"
const declined = { _tag: "Fail", error: 'a text with {"_tag":"Die"' }
const bug = { _tag: "Die", defect: "a bug" }
const completed = { _tag: "Success", value: null }
const failed = (...cause: ReadonlyArray<object>) => ({ _tag: "Failure", cause })

interface StartOptions {
  readonly id?: string
  readonly parent?: string
  readonly body?: string
}

const setUp = (machineVersion: number) => {
  const instance = standalone(ClusterMachine.internals.machine)
  instance.upgrade(machineVersion)
  let index = 0
  let nowMillis = 0
  const apply = (command: CommandOf<typeof ClusterMachine>) => {
    index += 1
    instance.apply(command, { ...metaAt(nowMillis, index), machineVersion })
  }
  /** Saves the run of the workflow `entityId`, as the request `id`. */
  const start = (entityId: string, { body = "{}", id = entityId, parent }: StartOptions = {}) => {
    const request = {
      id,
      shard: "default:1",
      entityType,
      entityId,
      tag: "run",
      primaryKey: runKey(entityType, entityId),
      deliverAtMillis: null,
      body,
      parent: parent === undefined ? null : runKey(entityType, parent)
    }
    apply({ _tag: "SaveRequest", request, ...generousLimits })
  }
  const end = (id: string, exit: object) => {
    const body = JSON.stringify({ _tag: "Success", value: { _tag: "Complete", exit } })
    const reply = { requestId: id, id, sequence: null, body, isSuspended: false }
    apply({ _tag: "SaveReplies", replies: [reply], runner: null })
  }
  return {
    apply,
    end,
    start,
    /** Stores a workflow that has ended with this exit. */
    store: (id: string, exit: object, parent?: string) => {
      start(id, parent === undefined ? {} : { parent })
      end(id, exit)
    },
    passRetention: () => {
      nowMillis += generousLimits.keepFinishedMillis
    },
    /**
     * Repeats a request until all stored ones were checked for expiry. Returns the ids of those that stay.
     */
    expire: () => {
      for (let i = 0; i < 20; i++) start("trigger")
      const ids = Array.from((instance.view().state as ClusterState).messages.records(), ({ id }) => id)
      return ids.filter((id) => id !== "trigger").toSorted()
    }
  }
}

it.each([
  { version: 0, kept: [] },
  { version: 1, kept: ["died", "died in a compensation"] }
])("after the retention, version $version keeps the workflows $kept", ({ kept, version }) => {
  const { expire, passRetention, store } = setUp(version)
  store("died", failed(bug))
  store("died in a compensation", failed(declined, bug))
  store("declined", failed(declined))
  store("completed", completed)
  passRetention()
  assert.deepStrictEqual(expire(), kept)
})

it("a repeated request does not start a dead workflow again after the retention", () => {
  const { expire, passRetention, start, store } = setUp(1)
  store("died", failed(bug))
  passRetention()
  start("died", { id: "repeated" })
  assert.deepStrictEqual(expire(), ["died"])
})

it("the descendants that a retry would ask for are kept with a dead workflow, until it is deleted", () => {
  const { apply, expire, passRetention, store } = setUp(1)
  store("parent", failed(bug))
  store("completed child", completed, "parent")
  store("failed child", failed(declined), "parent")
  store("of the completed child", completed, "completed child")
  store("of the failed child", completed, "failed child")
  passRetention()
  assert.deepStrictEqual(expire(), ["completed child", "failed child", "of the failed child", "parent"])

  apply({ _tag: "DeleteWorkflow", id: "parent", force: false })
  assert.deepStrictEqual(expire(), [])
})

describe("a workflow that asks for a child which has already ended", () => {
  const hold = `${entityType}/child/hold/${runKey(entityType, "parent")}`

  /** The parent asks twice, as it does when it is replayed. */
  const setUpShared = (version: number, { detached = false } = {}) => {
    const machine = setUp(version)
    const body = JSON.stringify({ payload: { [parentField]: { detached } } })
    machine.store("child", completed)
    machine.start("parent")
    for (const id of ["first", "second"]) machine.start("child", { id, parent: "parent", body })
    return machine
  }

  it.each([
    { version: 0, kept: ["parent"] },
    { version: 1, kept: [hold, "child", "parent"] }
  ])("keeps $kept after the retention in version $version", ({ kept, version }) => {
    const { expire, passRetention } = setUpShared(version)
    passRetention()
    assert.deepStrictEqual(expire(), kept)
  })

  it("gives up its hold when it completes", () => {
    const { end, expire } = setUpShared(1)
    end("parent", completed)
    assert.deepStrictEqual(expire(), ["child", "parent"])
  })

  it("prevents the deletion of that child", () => {
    const { apply, expire } = setUpShared(1)
    apply({ _tag: "DeleteWorkflow", id: "child", force: false })
    assert.deepStrictEqual(expire(), [hold, "child", "parent"])
  })

  it("is deleted with its hold and without the child, if it has detached the child", () => {
    const { apply, expire } = setUpShared(1, { detached: true })
    apply({ _tag: "DeleteWorkflow", id: "parent", force: true })
    assert.deepStrictEqual(expire(), ["child"])
  })
})
