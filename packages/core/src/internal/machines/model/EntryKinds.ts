/**
 * The kinds of log entries that the state machines add to Raft's own `NoOp`, `Command` and `Configuration`,
 * whose codes are 0 to 2. The codes are stored in the log, so none may change.
 */
export const Kind = {
  /** Opens, renews or closes a client's session, or carries one of its commands (see `SessionRecord`). */
  Session: 3,
  /** Switches a state machine to another version, or removes it (see `MachineUpgrade`). */
  Upgrade: 4,
  /** Changes a state machine's schedule, for example when a timer or job ends (see `ScheduleEntry`). */
  Schedule: 5,
  /** Makes the members compare their states at this index (see `StartCheck` and `ConsistencyCheck`). */
  Check: 6,
  /** Raises or clears the alarm that says that a state machine is over its quota (see `Quotas`). */
  Alarm: 7,
  /** Runs migrations of a SQL machine, and names the leader's SQLite version (see `MigrationHistory`). */
  Migration: 8
} as const
