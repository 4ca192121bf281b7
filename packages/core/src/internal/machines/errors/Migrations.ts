/**
 * Names a running SQL migration as the cause of a failed write. All writes wait while the leader runs a
 * migration, so they may time out or find their queue full. Without these functions, the caller would only
 * learn that the node is overloaded, or that the outcome is unknown.
 *
 * Raft knows nothing of SQL, so its reasons carry a migration as a `Maintenance`: a long task of the
 * application.
 */
import type { Reason } from "../../raft/errors/Reason.ts"
import { OutcomeUnknown, Overloaded } from "../../raft/errors/Unavailable.ts"
import type { Maintenance } from "../../raft/model/Maintenance.ts"
import { MigrationPending } from "./Rollout.ts"

/** The running migration that a reason names as its cause, if there is one. */
export const migrationOf = (reason: Reason): Maintenance | undefined => {
  if (reason instanceof Overloaded || reason instanceof OutcomeUnknown) return reason.maintenance
  return reason instanceof MigrationPending ? reason.migration : undefined
}

/**
 * For a write that has waited too long, or could not wait: returns a copy of its reason that names the
 * running migration. The tag and the outcome stay the same. If no migration is running, or the reason is
 * neither `Overloaded` nor `OutcomeUnknown`, the reason is returned unchanged.
 */
export function withMigration<R extends Reason>(reason: R, maintenance: Maintenance | undefined): R
export function withMigration(reason: Reason, maintenance: Maintenance | undefined): Reason {
  if (maintenance === undefined) return reason
  // A caller that has used up its own quota would be refused without the migration too. It must keep that
  // `kind`, which also decides its HTTP status.
  if (reason instanceof Overloaded && reason.kind !== "CallerQuota")
    return new Overloaded({ kind: "Maintenance", bound: reason.bound, limit: reason.limit, maintenance })
  if (!(reason instanceof OutcomeUnknown)) return reason
  const { detail, index, term } = reason
  const entryId = index === undefined || term === undefined ? {} : { index, term }
  return new OutcomeUnknown({ ...entryId, detail, maintenance })
}
