/**
 * The state of a machine outside of its node: in another place of this process, or in a remote client. The commands are
 * applied to a copy of the state, as on every node. `changes` of a state machine uses it.
 */
import { constVoid } from "effect/Function"
import * as Result from "effect/Result"
import type { Update, Position, StateAt } from "../model/History.ts"
import type { Tagged } from "../model/Machine.ts"
import type { Implementation } from "../machine/Implementation.ts"

/** The state after a change. */
export interface Change<State, Command> {
  /** The index of the change in the log. */
  readonly index: number
  readonly state: State
  /**
   * The command that changed the state before it in the stream. Absent at the beginning of the stream, and after a gap:
   * then the changes in between are no longer available, and only their result is known. Also absent for
   * a command of an earlier version whose Schemas have changed since.
   */
  readonly command?: Command
}

/** Only the nodes keep a schedule. */
const withoutSchedule = { schedule: constVoid, cancel: constVoid }

export class StateReplay {
  private readonly implementation: Implementation
  private current: StateAt<unknown> | undefined
  /** The last change that was returned, or that the caller has seen before. */
  private seen: number

  constructor(implementation: Implementation, after: number | undefined) {
    this.implementation = implementation
    this.seen = after ?? -1
  }

  get position(): Position {
    return this.current === undefined
      ? { after: this.seen, hasState: false }
      : { after: this.current.index, hasState: true }
  }

  /** The changes that are new. A node may be behind the one that was followed before, and repeat some. Ends early when `isOver`. */
  take({ commands, from }: Update<unknown>, isOver?: () => boolean): ReadonlyArray<Change<unknown, Tagged>> {
    const { at, machine, variants, version: latest } = this.implementation
    const changes: Array<Change<unknown, Tagged>> = []
    if (from !== undefined) {
      this.current = from
      if (from.index > this.seen) changes.push(this.changeOf(from))
    }
    for (const { bytes, meta } of commands) {
      const { index, machineVersion: version } = meta
      const active = at(version)
      const applied = machine.decodeAt?.(version, bytes) ?? active.machine.command.decode(bytes)
      this.current = {
        index,
        version,
        state: active.apply(active.stateOf(this.current!), applied, { ...meta, ...withoutSchedule }).state
      }
      const command =
        version === latest ? applied : Result.getOrUndefined(Result.try(() => machine.command.decode(bytes)))
      const isCurrent = command !== undefined && variants.command.get(command._tag)!.until === latest
      if (index > this.seen)
        changes.push(Object.assign(this.changeOf(this.current), isCurrent && { command }))
      if (isOver?.() === true) break
    }
    this.seen = Math.max(this.seen, this.current?.index ?? -1)
    return changes
  }

  /** A migration may be expensive, so it runs only if the state is used. */
  private changeOf(given: StateAt<unknown>): Change<unknown, Tagged> {
    const { at, stateOf, version } = this.implementation
    return at(given.version).version === version
      ? { index: given.index, state: given.state }
      : {
          index: given.index,
          get state() {
            return stateOf(given)
          }
        }
  }
}
