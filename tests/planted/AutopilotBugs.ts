/** Bugs in the autopilot: in the steps that change the members, and in the delay of a stop. */
import type { Bug } from "./Bug.ts"

const source = "docs/decisions/autopilot.md"
const simulated = { package: "node", machine: "Autopilot" } as const

export const autopilotBugs: ReadonlyArray<Bug> = [
  {
    ...simulated,
    name: "autopilot: a node with a different store stays a learner",
    claim: `it becomes a voter again when it has caught up (${source})`,
    file: "autopilot/Steps.ts",
    find: "nodeId, autoPromote: true, storeId }",
    replace: "nodeId, storeId }"
  },
  {
    ...simulated,
    name: "autopilot: a leader that is not declared keeps the leadership",
    claim: `it transfers leadership, so that its successor removes it (${source})`,
    file: "autopilot/Steps.ts",
    find: "if (declared.has(leader)) return removals",
    replace: "if (declared.has(leader) || removals.length >= 0) return removals"
  },
  {
    ...simulated,
    package: "archive",
    name: "autopilot: nodes that have all lost their disks create a cluster beside its archive",
    claim:
      "empty nodes create a cluster only if the archive has no history (docs/decisions/backups-and-lost-data.md)",
    file: "creation/Guard.ts",
    find: "if (objects.length === 0 && restore === undefined)",
    replace: "if (restore === undefined)",
    seed: 2
  },
  {
    ...simulated,
    name: "autopilot: one short answer of the source removes healthy voters",
    claim: `a member counts as undeclared only after ten election timeouts of agreeing answers (${source})`,
    file: "autopilot/DeclaredMembers.ts",
    find: "isSettled = askedMillis - sameSinceMillis >= settleAfterTimeouts * electionTimeoutMillis",
    replace: "isSettled = true",
    seed: 3
  },
  {
    package: "node",
    name: "autopilot: a count of 0 removes members",
    claim: `a cluster that is being stopped keeps its members (${source})`,
    file: "autopilot/Steps.ts",
    find: "if (!membership.voters.some(({ id }) => members.has(id))) return undefined",
    replace: "",
    unseen: "the members are as declared again in the end",
    test: "node/test/autopilot/members.slow",
    title: "declares nobody"
  },
  {
    package: "node",
    name: "autopilot: a step that must wait holds up the others",
    claim: `the leader takes the first step that the core accepts (${source})`,
    file: "autopilot/Reconciler.ts",
    find: "Steps.findSteps(status, declared(), port.preferredSuccessors())",
    replace: "Steps.findSteps(status, declared(), port.preferredSuccessors()).slice(0, 1)",
    unseen: "the other steps are only taken later",
    test: "node/test/autopilot/members.slow",
    title: "again and again"
  },
  {
    ...simulated,
    name: "autopilot: a node counts on one that has announced its stop earlier",
    claim: `two nodes that are stopped together must not each count on the other (${source})`,
    file: "autopilot/StopRules.ts",
    find: "if (isEarlier) return `${id} is stopping`",
    replace: ""
  },
  {
    package: "node",
    name: "autopilot: notices are ordered by node id alone",
    claim: `a notice comes after those that its node has answered (${source})`,
    file: "autopilot/DelayedStop.ts",
    find: "sequence ??= highestSequence + 1",
    replace: "sequence ??= 1",
    unseen: "the second signal must come between an answer and the stop that follows it",
    test: "node/test/autopilot/stop.slow",
    title: "has just answered"
  },
  {
    package: "node",
    name: "autopilot: a node goes although the others cannot reach each other",
    claim: `the voters that stay must be able to elect a leader (${source})`,
    file: "autopilot/StopRules.ts",
    find: ".filter((id) => areConnected(answers, next, id))",
    replace: "",
    unseen: "a partition may cost writes anyway",
    test: "node/test/autopilot/stop.slow",
    title: "reach each other"
  }
]
