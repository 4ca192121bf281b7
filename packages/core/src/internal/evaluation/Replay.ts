/** Applies evaluated commands, on every node alike. No code of the application runs here. */
import * as MutableRef from "effect/MutableRef"
import type { Evaluation } from "../../OnDisk.ts"
import type { StateBackend } from "../machine/StateBackend.ts"
import type { AppliedState } from "../model/AppliedState.ts"
import { CommandDefect } from "../model/Handler.ts"
import { nameStateAt } from "../model/Snapshot.ts"
import { moveItemId } from "../schedule/Planner.ts"
import type { ScheduleTable } from "../schedule/ScheduleTable.ts"
import * as EvaluatedCommand from "./EvaluatedCommand.ts"

/** The part of a state on disk's backend that applies commands. */
export const make = (
  evaluation: Evaluation<unknown>,
  applied: AppliedState,
  schedule: ScheduleTable
): Required<Pick<StateBackend, "decode" | "execute" | "isStale" | "stateName">> => {
  const stateName = MutableRef.make(nameStateAt(0))
  return {
    stateName,
    isStale: (bytes, clock) => EvaluatedCommand.isStale(bytes, stateName.current, clock),
    // A command that was not evaluated is stale, and does not get here.
    decode: (bytes, proposed) => proposed ?? EvaluatedCommand.decode(bytes)!,
    execute: (command, meta) => {
      const evaluated = command as EvaluatedCommand.EvaluatedCommand
      const { _tag: tag, after, detail, errorTag, outcome, reply, steps, writes } = evaluated
      if (outcome === "Defect") throw toDefect(evaluated)
      const { state, version } = applied.current
      MutableRef.set(stateName, after)
      if (writes.byteLength > 0) evaluation.replay(state, writes)
      for (const step of steps) {
        if (typeof step === "string") schedule.cancel(step)
        else schedule.add({ ...step, id: moveItemId(step.id, meta) })
      }
      if (writes.byteLength > 0) applied.change(state, meta.index)
      return { tag, version, isError: outcome === "Error", value: { _tag: errorTag, detail }, encoded: reply }
    }
  }
}

/** Only the leader has the stack of the handler. The replay's stack would mislead. */
const toDefect = ({ cause, detail }: EvaluatedCommand.EvaluatedCommand): CommandDefect =>
  Object.assign(new CommandDefect(cause), { message: detail, stack: "" })
