/** The ids of state machines. Several state machines can share one log. */
import * as Schema from "effect/Schema"

/**
 * Says which of a group's state machines a log entry is for. It is a hash of the state machine's name, with
 * 24 bits so that it fits in the entry's header (see `LogEntry`). 0 means that the entry is for no state
 * machine.
 */
export const MachineId = Schema.Int.check(Schema.isBetween({ minimum: 0, maximum: 2 ** 24 - 1 }))
export type MachineId = typeof MachineId.Type
