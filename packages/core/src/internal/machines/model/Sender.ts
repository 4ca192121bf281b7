/** Who has sent a call, as its envelope says. */
import type { Caller } from "../../../Caller.ts"

/** A caller whose access is not checked yet. `via` is the client that has forwarded a web user. */
export interface Sender extends Caller {
  readonly via?: Caller
  /** The command is from `effect-raft call` or `sql --write` (see `database/QuotaGuard`). */
  readonly mayUseReserve?: boolean
}

/** The caller of a call whose envelope names none. */
export const anonymousOperator: Caller = Object.freeze({ kind: "operator", id: null })
export const timer: Caller = Object.freeze({ kind: "timer", id: null })

/** Whether the state machine decides what this caller may do. */
export const isChecked = (caller: Caller | undefined): caller is Caller =>
  caller !== undefined && (caller.kind === "web" || caller.role !== "node")
