/**
 * The kinds of entries that the machines have besides `Command`. The codes are stored in the log, so none may
 * change.
 */
export const Kind = {
  /** A record of a client's session, which may contain a command (see `SessionRecord`). */
  Session: 3,
  /** Another version of a state machine, or its removal (see `MachineUpgrade`). */
  Upgrade: 4,
  /** A change of a machine's schedule, such as an item that ends (see `ScheduleEntry`). */
  Schedule: 5,
  /** The place at which the members compare their states (see `StartCheck`). */
  Check: 6,
  /** The alarm of a quota (see `Quotas`). */
  Alarm: 7,
  /** Migrations of a database (see `MigrationHistory`). */
  Migration: 8
} as const
