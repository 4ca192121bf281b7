/** A runner sends a reply again if it doesn't know whether it was saved (see `discardedReplyId`). */
import { assert, it } from "vitest"
import { completed, setUp, suspended } from "../support/WorkflowsByHand.ts"

/** The command with which the runner reports that the order is suspended. */
const suspensionOfOrder = ({ runOf }: ReturnType<typeof setUp>) => {
  const body = JSON.stringify({ _tag: "Success", value: suspended })
  const reply = { id: "suspension", requestId: runOf("order")!.id, sequence: null, body, isSuspended: true }
  return { _tag: "SaveReplies", replies: [reply], runner: null } as const
}

it.each([
  { version: 2, state: "suspended" },
  { version: 3, state: "running" }
])("in version $version, a resent suspension leaves a woken workflow $state", ({ state, version }) => {
  const machine = setUp(version)
  machine.ask("order")
  const suspension = suspensionOfOrder(machine)
  machine.apply(suspension)
  machine.apply({ _tag: "ResetRequest", id: machine.runOf("order")!.id, expectedReplyId: "suspension" })
  machine.apply(suspension)
  assert.strictEqual(machine.stateOf("order"), state)
})

it("a resent suspension does not count as the replay that ends a blanket hold", () => {
  const machine = setUp(0)
  machine.store("charge", completed)
  machine.ask("order")
  machine.ask("charge", "order")
  machine.switchTo(3)
  machine.ask("trigger")

  const suspension = suspensionOfOrder(machine)
  machine.apply(suspension)
  machine.apply(suspension)
  machine.pass()
  assert.deepStrictEqual([machine.expire(), machine.stateOf("order")], [["charge", "order"], "running"])
})
