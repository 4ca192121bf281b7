/**
 * Hides the application's data in the status of a state machine, for `/status` and the dashboard, which are
 * not only for operators.
 */
import type { MachineStatus, ScheduledItem } from "@effect-raft/core/RaftNode"

/** Hides the item's key, its last error and its lane. */
export const redactItem = ({ lane: _lane, ...item }: ScheduledItem): ScheduledItem => ({
  ...item,
  key: null,
  lastError: null
})

/**
 * During a rolling upgrade, nodes and clients of a release without lanes read a status too, and would refuse
 * all of it for a state that they don't know.
 */
const redactStatusItem = (item: ScheduledItem | null): ScheduledItem | null =>
  item && { ...redactItem(item), state: item.state === "Throttled" ? "Pending" : item.state }

/**
 * Hides all fields that may contain the application's data: the keys and last errors of scheduled timers and
 * jobs, the keys of lanes, and the error of a failed upgrade or migration.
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
    ...(schedule.pausedLanes && {
      pausedLanes: schedule.pausedLanes.map(({ name }) => ({ name, lane: null }))
    }),
    oldestOverdue: redactStatusItem(schedule.oldestOverdue),
    mostFailed: redactStatusItem(schedule.mostFailed)
  }
})
