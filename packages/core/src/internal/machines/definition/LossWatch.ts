/**
 * Follows the state of one replica from command to command, and reports each new _loss_: a part of the state
 * that a snapshot would change (see `SnapshotLoss`). `layerMemory` and `layerDev` use it to fail the command
 * that causes a loss. The check only reads the state, so the command has taken effect all the same.
 */
import * as Context from "effect/Context"
import type { StateAt } from "../model/AppliedState.ts"
import * as SnapshotLoss from "../state/SnapshotLoss.ts"
import type { Machine } from "./Machine.ts"
import * as Versions from "./Versions.ts"

/** Whether the node that a layer starts fails a command that causes a loss. `NodeRaft.layerDev` sets it. */
export const IsEnabled = Context.Reference<boolean>("@effect-raft/core/LossWatch/IsEnabled", {
  defaultValue: () => false
})

export interface LossWatch {
  /** Accepts a state as it is. */
  readonly skip: (current: StateAt<unknown>) => void
  /**
   * Describes the first new loss in the state that `command` has left. The first call checks the whole state,
   * and so does the first after an upgrade.
   */
  readonly check: (current: StateAt<unknown>, command: string) => string | undefined
}

export const make = (machine: Machine): LossWatch => {
  /** The last state that was checked or skipped. Whatever a later state shares with it is not reported. */
  let earlier: StateAt<unknown> | undefined

  return {
    skip: (current) => {
      earlier = current
    },
    check: (current, command) => {
      const { state: schema } = Versions.at(machine, current.version).definition
      const comparable = earlier?.version === current.version ? earlier : undefined
      earlier = current
      const loss = SnapshotLoss.describe(schema, current.state, () => `after ${command}`, comparable)
      return loss && `${machine.name}: ${loss}`
    }
  }
}
