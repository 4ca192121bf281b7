/** Applies evaluated commands, on every node alike. No code of the application runs here. */
import * as MutableRef from "effect/MutableRef"
import type { Machine } from "../definition/Machine.ts"
import { ReplayCheck } from "../definition/ReplayCheck.ts"
import type { StateBackend } from "../definition/StateBackend.ts"
import type { AppliedState } from "../model/AppliedState.ts"
import { CommandDefect } from "../model/Handler.ts"
import { nameStateAt } from "../../raft/model/Snapshot.ts"
import { moveItemId } from "../schedule/Planner.ts"
import type { ScheduleTable } from "../schedule/ScheduleTable.ts"
import * as EvaluatedCommand from "./EvaluatedCommand.ts"

/** The part of a state on disk's backend that applies commands. */
export const make = (
  machine: Machine,
  applied: AppliedState,
  schedule: ScheduleTable
): Required<Pick<StateBackend, "decode" | "execute" | "isStale" | "replayCheck" | "stateName">> => {
  const evaluation = machine.evaluation!
  const replayCheck = new ReplayCheck(machine.name, evaluation.engine())
  const stateName = MutableRef.make(nameStateAt(0))
  return {
    stateName,
    replayCheck,
    isStale: (envelope, clock) => {
      if (!EvaluatedCommand.isStale(envelope, stateName.current, clock)) return false
      // This is rare and mostly harmless. But after damage to its own tables, a node may run a command that the others skip as
      // a duplicate. All later commands are then stale on one side, where no replay could notice it.
      if (EvaluatedCommand.decode(envelope) !== undefined) replayCheck.suspectIndex = clock.index
      return true
    },
    // A command that was not evaluated is stale, and does not get here.
    decode: (envelope, proposed) => proposed ?? EvaluatedCommand.decode(envelope)!,
    execute: (command, meta) => {
      const evaluated = command as EvaluatedCommand.EvaluatedCommand
      const { _tag: tag, after, detail, errorTag, outcome, reply, steps, writes } = evaluated
      if (outcome === "Defect") throw toDefect(evaluated)
      const { state, version } = applied.current
      MutableRef.set(stateName, after)
      if (writes.byteLength > 0)
        evaluation.replay(state, writes, (difference) =>
          replayCheck.onDifference(tag, meta.index, difference)
        )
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
const toDefect = ({ cause, detail, errorTag }: EvaluatedCommand.EvaluatedCommand): CommandDefect =>
  Object.assign(new CommandDefect(cause), {
    message: detail,
    stack: "",
    isOverLimit: errorTag === EvaluatedCommand.overLimitTag
  })
