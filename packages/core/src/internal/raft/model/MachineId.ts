/** How a log entry names its state machine. */
import * as Schema from "effect/Schema"

/** A 24-bit hash of the machine's name, which fits in the entry header. 0 stands for no machine. */
export const MachineId = Schema.Int.check(Schema.isBetween({ minimum: 0, maximum: 2 ** 24 - 1 }))
export type MachineId = typeof MachineId.Type
