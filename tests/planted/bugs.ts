/** The list of all planted bugs (see README.md). Add each new `…Bugs.ts` file here. */
import { applicationBugs } from "./ApplicationBugs.ts"
import { archiveBugs } from "./ArchiveBugs.ts"
import { autopilotBugs } from "./AutopilotBugs.ts"
import type { Bug } from "./Bug.ts"
import { callerBugs } from "./CallerBugs.ts"
import { evaluationBugs } from "./EvaluationBugs.ts"
import { jobBugs } from "./JobBugs.ts"
import { leaseBugs } from "./LeaseBugs.ts"
import { lifetimeBugs } from "./LifetimeBugs.ts"
import { liveQueryBugs } from "./LiveQueryBugs.ts"
import { membershipBugs } from "./MembershipBugs.ts"
import { messageBugs } from "./MessageBugs.ts"
import { migrationBugs } from "./MigrationBugs.ts"
import { nodeBugs } from "./NodeBugs.ts"
import { databaseBugs } from "./DatabaseBugs.ts"
import { overloadBugs } from "./OverloadBugs.ts"
import { pageBugs } from "./PageBugs.ts"
import { plannedBugs } from "./PlannedBugs.ts"
import { progressBugs } from "./ProgressBugs.ts"
import { repairBugs } from "./RepairBugs.ts"
import { replayBugs } from "./ReplayBugs.ts"
import { ruleBugs } from "./RuleBugs.ts"
import { sessionBugs } from "./SessionBugs.ts"
import { slowLinkBugs } from "./SlowLinkBugs.ts"
import { snapshotBugs } from "./SnapshotBugs.ts"
import { storageBugs } from "./StorageBugs.ts"

export const bugs: ReadonlyArray<Bug> = [
  ...ruleBugs,
  ...messageBugs,
  ...nodeBugs,
  ...snapshotBugs,
  ...databaseBugs,
  ...applicationBugs,
  ...evaluationBugs,
  ...sessionBugs,
  ...leaseBugs,
  ...membershipBugs,
  ...autopilotBugs,
  ...repairBugs,
  ...storageBugs,
  ...callerBugs,
  ...migrationBugs,
  ...jobBugs,
  ...liveQueryBugs,
  ...pageBugs,
  ...overloadBugs,
  ...progressBugs,
  ...slowLinkBugs,
  ...plannedBugs,
  ...replayBugs,
  ...lifetimeBugs,
  ...archiveBugs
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
