/**
 * The state of a machine outside of its node: in another place of this process, or in a remote client. The commands are
 * applied to a copy of the state, as on every node. `changes` of a state machine uses it.
 */
import type { ApplyMeta } from "../model/Machine.ts"
import type { Update, Position, StateAt } from "./History.ts"

/** The state after a change. */
export interface Change<State, Command> {
  /** The index of the change in the log. */
  readonly index: number
  readonly state: State
  /**
   * The command that changed the state before it in the stream. Absent at the beginning of the stream, and after a gap:
   * then the changes in between are no longer available, and only their result is known.
   */
  readonly command?: Command
}

/** The functions of a machine that are needed for this. */
export interface ReplayedMachine<State, Command> {
  readonly version: number
  readonly decode: (bytes: Uint8Array) => Command
  readonly apply: (state: State, command: Command, meta: ApplyMeta) => State
  readonly upgrade: (state: State, versions: { readonly from: number; readonly to: number }) => State
}

export class StateReplay<State, Command> {
  private readonly machine: ReplayedMachine<State, Command>
  private current: StateAt<State> | undefined
  /** The last change that was returned, or that the caller has seen before. */
  private seen: number

  constructor(machine: ReplayedMachine<State, Command>, after: number | undefined) {
    this.machine = machine
    this.seen = after ?? -1
  }

  get position(): Position {
    return this.current === undefined
      ? { after: this.seen, hasState: false }
      : { after: this.current.index, hasState: true }
  }

  /** The changes that are new. A node may be behind the one that was followed before, and repeat some. Ends early when `isOver`. */
  take({ commands, from }: Update<State>, isOver?: () => boolean): ReadonlyArray<Change<State, Command>> {
    const changes: Array<Change<State, Command>> = []
    if (from !== undefined) {
      this.current = from
      if (from.index > this.seen) changes.push({ index: from.index, state: from.state })
    }
    for (const { bytes, meta } of commands) {
      const before = this.upgraded(this.current!, meta.machineVersion)
      const command = this.machine.decode(bytes)
      const state = this.machine.apply(before, command, meta)
      this.current = { index: meta.index, version: meta.machineVersion, state }
      if (meta.index > this.seen) changes.push({ index: meta.index, state, command })
      if (isOver?.() === true) break
    }
    this.seen = Math.max(this.seen, this.current?.index ?? -1)
    return changes
  }

  private upgraded({ state, version }: StateAt<State>, to: number): State {
    return to > version ? this.machine.upgrade(state, { from: version, to }) : state
  }
}
