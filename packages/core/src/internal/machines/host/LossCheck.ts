/**
 * Makes a development node fail each command that leaves something in the state that a snapshot would change
 * (see `LossWatch`). `MachineApplier` calls it after each entry.
 *
 * Only the answer to the caller changes. The state, the session and the idempotency key record the command as
 * they would in production. If they recorded a failure, a log that was written without this check would
 * replay to a different state, and the development node would move its data aside.
 */
import { CommandFailed } from "../../../RaftError.ts"
import type { LogEntry } from "../../raft/model/LogEntry.ts"
import * as LossWatch from "../definition/LossWatch.ts"
import { hasCommand, parseEntry } from "../replica/Commands.ts"
import type { MachineHost } from "./MachineHost.ts"

/**
 * Takes an entry that has just been applied, and returns the error for its caller if it has caused a loss.
 */
type Check = (entry: LogEntry) => CommandFailed | undefined

/** Returns `undefined` if no state machine is to be checked, as in production. */
export const make = ({ replicas, state }: MachineHost): Check | undefined => {
  const watched = replicas.all.filter(({ machine }) => machine.checksLoss === true && !machine.isDatabase)
  if (watched.length === 0) return undefined
  const watches = new Map(watched.map(({ machine }) => [machine.id, LossWatch.make(machine)]))
  // A node leads in a new term after each start. The entries of earlier terms are only replayed, so no caller
  // waits for them, and checking them would slow down each start.
  const lastReplayedTerm = state().currentTerm

  return (entry) => {
    const watch = watches.get(entry.machine)
    if (watch === undefined || !hasCommand(entry)) return undefined
    const replica = replicas.get(entry.machine)!
    const { current } = replica.view()
    if (entry.term <= lastReplayedTerm) {
      watch.skip(current)
      return undefined
    }
    const detail = watch.check(current, replica.machine.nameItem(false, parseEntry(entry)!.body))
    return detail === undefined
      ? undefined
      : new CommandFailed({ index: entry.index, isApplied: true, detail })
  }
}
