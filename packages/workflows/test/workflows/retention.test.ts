/**
 * Which workflows outlive `keepFinished` in each version of `ClusterMachine`. The tests apply its commands by
 * hand, without a node or a runner.
 */
import type { CommandOf } from "@effect-raft/core/StateMachine"
import { assert, it } from "vitest"
import { standalone } from "../../../../tests/support/fixtures/Standalone.ts"
import { ClusterMachine } from "../../src/ClusterMachine.ts"
import type { ClusterState } from "../../src/internal/machine/ClusterState.ts"
import { runKey } from "../../src/internal/machine/Message.ts"
import { generousLimits, metaAt } from "../support/Meta.ts"

const entityType = "Workflow/Order"
const declined = { _tag: "Fail", error: 'a text with {"_tag":"Die"' }
const bug = { _tag: "Die", defect: "a bug" }
const completed = { _tag: "Success", value: null }
const failed = (...cause: ReadonlyArray<object>) => ({ _tag: "Failure", cause })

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
  const start = (entityId: string, { id = entityId, parent }: { id?: string; parent?: string } = {}) => {
    const request = {
      id,
      shard: "default:1",
      entityType,
      entityId,
      tag: "run",
      primaryKey: runKey(entityType, entityId),
      deliverAtMillis: null,
      body: "{}",
      parent: parent === undefined ? null : runKey(entityType, parent)
    }
    apply({ _tag: "SaveRequest", request, ...generousLimits })
  }
  return {
    apply,
    start,
    /** Stores a workflow that has ended with this exit. */
    store: (id: string, exit: object, parent?: string) => {
      start(id, parent === undefined ? {} : { parent })
      const body = JSON.stringify({ _tag: "Success", value: { _tag: "Complete", exit } })
      const reply = { requestId: id, id, sequence: null, body, isSuspended: false }
      apply({ _tag: "SaveReplies", replies: [reply], runner: null })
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
