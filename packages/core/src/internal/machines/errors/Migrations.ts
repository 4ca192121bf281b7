/**
 * Names a running migration as the cause of a write's failure. To Raft, a migration is the application's
 * maintenance.
 */
import type { Reason } from "../../raft/errors/Reason.ts"
import { OutcomeUnknown, Overloaded } from "../../raft/errors/Unavailable.ts"
import type { Maintenance } from "../../raft/model/Maintenance.ts"
import { MigrationPending } from "./Rollout.ts"

/** The running migration because of which a call has failed. */
export const migrationOf = (reason: Reason): Maintenance | undefined => {
  if (reason instanceof Overloaded || reason instanceof OutcomeUnknown) return reason.maintenance
  return reason instanceof MigrationPending ? reason.migration : undefined
}

/** For a write that has waited for too long. The tag and the outcome stay the same. */
export function withMigration<R extends Reason>(reason: R, maintenance: Maintenance | undefined): R
export function withMigration(reason: Reason, maintenance: Maintenance | undefined): Reason {
  if (maintenance === undefined) return reason
  // A caller's quota has nothing to do with the migration, and keeps its own status.
  if (reason instanceof Overloaded && reason.kind !== "CallerQuota")
    return new Overloaded({ kind: "Maintenance", bound: reason.bound, limit: reason.limit, maintenance })
  if (!(reason instanceof OutcomeUnknown)) return reason
  const { detail, index, term } = reason
  const position = index === undefined || term === undefined ? {} : { index, term }
  return new OutcomeUnknown({ ...position, detail, maintenance })
}
