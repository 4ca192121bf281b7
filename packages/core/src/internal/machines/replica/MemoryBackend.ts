/**
 * A state in memory, as in the paper: every node runs the handler of each command. The state is an immutable
 * value with a Schema or a mutable `Structure`, and `migrate` functions convert it to the next version.
 */
import { memoize } from "effect/Function"
import { type AnyDefinition, isSchema, type Machine } from "../definition/Machine.ts"
import type { Structure, StructureRestoration } from "../definition/Definition.ts"
import * as Results from "../definition/Results.ts"
import type { StateBackend } from "../definition/StateBackend.ts"
import * as Versions from "../definition/Versions.ts"
import { AppliedState } from "../model/AppliedState.ts"
import { MissingReply } from "../model/Handler.ts"
import type { Restoration } from "../../raft/model/Snapshot.ts"
import * as StateDigest from "../model/StateDigest.ts"
import * as StateCodec from "../state/StateCodec.ts"

/** Begins with the initial state of the first version that this binary has. */
export const make = (machine: Machine): StateBackend => {
  /** The version that the group runs. */
  let active = Versions.at(machine, machine.firstVersion)
  const { initial } = active.definition
  const applied = new AppliedState(active.hasSchema ? initial : (initial as () => unknown)(), active.version)

  const execute: StateBackend["execute"] = (command, meta) => {
    const { hasSchema, runHandler } = active
    const before = applied.current.state
    let outcome: ReturnType<typeof runHandler>
    try {
      outcome = runHandler(before, command, meta)
    } catch (cause) {
      if (hasSchema) throw Results.toHandlerFailure(command._tag, cause)
      if (cause instanceof MissingReply) applied.change(before, meta.index)
      throw cause
    }
    const { result, state } = outcome
    // A Structure changes in place, so every success counts as a change.
    if (hasSchema ? state !== before : !result.isError) applied.change(state, meta.index)
    return result
  }

  const adopt: StateBackend["adopt"] = (state, origin) => {
    active = Versions.at(machine, origin.version)
    applied.replace({ ...origin, state })
  }

  return {
    applied,
    decode: (envelope, proposed) =>
      proposed !== undefined && active === machine
        ? proposed
        : Versions.decodeCommand(machine, active.version, envelope),
    execute,
    upgrade: (to, { index }) => {
      Versions.checkSupported(machine, to, index)
      const next = Versions.at(machine, to)
      const state = Versions.stateOf(next, applied.current)
      active = next
      applied.upgrade(state, to)
    },
    snapshot: () => structureOf(active.definition).snapshot(applied.state),
    restore: (origin) => {
      const target = Versions.at(machine, origin.version)
      const restoring: StructureRestoration<unknown> & Pick<Restoration, "step"> = structureOf(
        target.definition
      ).restore(origin)
      return {
        add: (chunk) => restoring.add(chunk),
        step: restoring.step,
        finish: () => {
          // A Structure takes over the cursors of the current state, so it needs that in its own version.
          const current = target.hasSchema ? applied.state : Versions.stateOf(target, applied.current)
          adopt(restoring.finish(current), origin)
        }
      }
    },
    adopt,
    digest: () => {
      const { digest, snapshot } = structureOf(active.definition)
      return digest?.(applied.state) ?? StateDigest.ofChunks(snapshot(applied.state))
    }
  }
}

/** The functions for the snapshots and digests of a version's state. */
const structureOf = memoize(({ state }: AnyDefinition): Structure<unknown> => {
  if (!isSchema(state)) return state
  const { decoder, digest, encode } = StateCodec.make(state)
  return { snapshot: encode, restore: decoder, digest }
})
