/**
 * Hides the application's data in the status of a state machine, for `/status` and the dashboard, which are
 * not only for operators.
 */
import type { MachineStatus, ScheduledItem } from "@effect-raft/core/RaftNode"

const redactItem = (item: ScheduledItem | null) => item && { ...item, key: null, lastError: null }

/**
 * Sets all fields to `null` that may contain the application's data: the keys and last errors of scheduled
 * timers and jobs, and the error of a failed upgrade or migration.
 */
export const redactMachine = ({ schedule, ...machine }: MachineStatus): MachineStatus => ({
  ...machine,
  ...(machine.failedUpgrade && { failedUpgrade: { ...machine.failedUpgrade, error: null } }),
  ...(machine.migrations && {
    migrations: {
      ...machine.migrations,
      failed: machine.migrations.failed.map(({ name, position }) => ({ position, name, error: null }))
    }
  }),
  schedule: {
    ...schedule,
    oldestOverdue: redactItem(schedule.oldestOverdue),
    mostFailed: redactItem(schedule.mostFailed)
  }
})
