/** Bugs in which a step that can't be undone is taken on too little evidence. */
import type { Bug } from "./Bug.ts"

const source = "docs/decisions/irreversible-steps.md"

export const repairBugs: ReadonlyArray<Bug> = [
  {
    package: "node",
    machine: "Autopilot",
    name: "repairs: an emptied sole bootstrap member does not listen for its peers",
    claim: `it joins the cluster that has grown from it (${source})`,
    file: "SoleMember.ts",
    find: "yield* Effect.sleep(millis)",
    replace: "",
    seed: 5
  },
  {
    name: "repairs: a copy of the leader's state is a witness",
    claim: `whatever counts voters counts stores (${source})`,
    file: "machines/checks/DigestComparison.ts",
    find: "Quorum.isQuorum(voters, (voter) => members.includes(voter))",
    replace: "Quorum.isQuorum({ ...voters, stores: new Map() }, (voter) => members.includes(voter))",
    unseen: "the simulator damages no state",
    test: "node/test/autopilot/rebuild",
    title: "damaged leader"
  },
  {
    name: "repairs: a restart forgets that a leader has contradicted the node",
    claim: `no snapshot replaces committed entries that the leader lacks (${source})`,
    file: "raft/node/Peers.ts",
    find: "contradictionChanged.openUnsafe()",
    replace: "contradictionChanged.closeUnsafe()",
    unseen: "the simulator rolls no volume back",
    test: "core/test/raft/peers/rolled-back.slow"
  }
]
