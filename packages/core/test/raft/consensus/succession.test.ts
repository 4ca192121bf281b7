/**
 * Each member computes the order of succession for itself, so members that run different releases must get
 * the same order. These orders are those of version 0.1.0.
 */
import { assert, it } from "@effect/vitest"
import { precedes } from "../../../src/internal/raft/consensus/Succession.ts"
import { GroupId, NodeId } from "../../../src/internal/raft/model/NodeId.ts"

const voters = ["n1", "n2", "n3", "n4", "n5"].map((id) => NodeId.make(id))

it.each([
  ["0-of-2", "n1 n3 n2 n4 n5"],
  ["1-of-2", "n2 n4 n5 n3 n1"],
  ["Shop_EU.1", "n4 n1 n2 n3 n5"]
])("the voters of the group %s succeed a leader in the order %s", (group, expected) => {
  const succession = { groupId: GroupId.make(group), preferredLeaders: [] }
  const order = voters.toSorted((one, other) => (precedes(succession, one, other) ? -1 : 1))
  assert.strictEqual(order.join(" "), expected)
})
