/** The list of all planted bugs (see README.md). Add each new `…Bugs.ts` file here. */
import type { Bug } from "./Bug.ts"
import { membershipBugs } from "./MembershipBugs.ts"
import { messageBugs } from "./MessageBugs.ts"
import { nodeBugs } from "./NodeBugs.ts"
import { ruleBugs } from "./RuleBugs.ts"
import { sessionBugs } from "./SessionBugs.ts"
import { snapshotBugs } from "./SnapshotBugs.ts"
import { storageBugs } from "./StorageBugs.ts"

export const bugs: ReadonlyArray<Bug> = [
  ...ruleBugs,
  ...messageBugs,
  ...nodeBugs,
  ...snapshotBugs,
  ...sessionBugs,
  ...membershipBugs,
  ...storageBugs
]

/**
 * Looks up a bug by its name, and throws if there is no such bug. Returns `undefined` if the name is missing
 * or empty, as when `PLANTED_BUG` is not set.
 */
export const bugNamed = (name: string | undefined): Bug | undefined => {
  if (name === undefined || name === "") return undefined
  const bug = bugs.find((listed) => listed.name === name)
  if (bug === undefined) throw new Error(`There is no bug "${name}" in bugs.ts`)
  return bug
}
