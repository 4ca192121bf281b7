/** The state machines of a node as the admin API shows them to clients that are not operators. */
import type { MachineStatus, ScheduledItem } from "@effect-raft/core/RaftNode"

const redactItem = (item: ScheduledItem | null) => item && { ...item, key: null, lastError: null }

/**
 * The status of a state machine without the keys and last errors of its scheduled items and the error of a
 * failed upgrade or migration, which may contain the application's data.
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
