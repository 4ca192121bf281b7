/**
 * Finds the mistakes of handlers that would let replicas diverge or fail to snapshot in production, at the command that
 * makes them. Test layers run their machine with these checks; real nodes do not.
 */
import * as Bytes from "effect/Bytes"
import { messageOf } from "../../RaftError.ts"
import type { ApplyMeta } from "../model/ApplyMeta.ts"
import type { Instance, Tagged } from "../model/Machine.ts"
import * as Nondeterminism from "./Nondeterminism.ts"

export interface Options {
  readonly machineName: string
  /** Whether the state is an immutable value with a Schema. */
  readonly isImmutable: boolean
  readonly onViolation: (message: string) => void
  /** Called after each command whose state was checked in full, and matches its Schema. */
  readonly onChecked?: (command: Tagged, meta: ApplyMeta) => void
}

const alternatives: Record<Nondeterminism.Source["kind"], string> = {
  time: "Use meta.timestampMillis, the third argument of apply",
  randomness: "Let the caller put the random value into the payload"
}

/**
 * Checking a state means encoding it. Above this size only every second, fourth, … command is checked, so that the cost
 * per command stays the same.
 */
const fullCheckBytes = 16 * 1024

/** The instance, with the checks around its handlers. */
export const around = (
  instance: Instance,
  { isImmutable, machineName, onChecked, onViolation }: Options
): Instance => {
  const deterministic = <A>(handler: string, handle: () => A): A => {
    const sources: Array<Nondeterminism.Source> = []
    const before = instance.view().current
    try {
      return Nondeterminism.observe(handle, (source) => {
        // Publishing the new state resumes the fibers of live queries at once. They are no part of the handler.
        if (instance.view().current === before) sources.push(source)
      })
    } finally {
      const [source] = sources
      if (source !== undefined)
        onViolation(
          `${machineName}: ${handler} called ${source.name}(), which differs between nodes. ${alternatives[source.kind]}`
        )
    }
  }

  const bytesOf = (chunks: Iterable<Uint8Array>, problem: string): Uint8Array | undefined => {
    try {
      return Bytes.concat(Array.from(chunks))
    } catch (cause) {
      onViolation(`${machineName}: ${problem}: ${messageOf(cause).replaceAll(/\s+/g, " ")}`)
      return undefined
    }
  }

  /** Returns the check for a mutation of the current state. */
  const watch = (handler: string): (() => void) => {
    const before = bytesOf(instance.snapshot(), `the Schema refuses the state before ${handler}`)
    // A snapshot is encoded when it is read, so this one will show what has become of the previous state.
    const previous = instance.snapshot()
    return () => {
      const mutated = `${handler} changed its state in place. Return a new one, and leave the argument as it is`
      const again = before && bytesOf(previous, mutated)
      if (again !== undefined && !Bytes.Equivalence(before!, again)) onViolation(`${machineName}: ${mutated}`)
    }
  }

  let stride = 1
  const apply: typeof instance.apply = (command, meta) => {
    const handler = `the handler of ${command._tag}`
    const run = () => deterministic(handler, () => instance.apply(command, meta))
    if (!isImmutable || meta.index % stride !== 0) return run()
    const checkUnchanged = watch(handler)
    try {
      return run()
    } finally {
      checkUnchanged()
      const after = bytesOf(instance.snapshot(), `${handler} returned a state that its Schema refuses`)
      stride = 2 ** Math.max(0, Math.ceil(Math.log2((after?.byteLength ?? 0) / fullCheckBytes)))
      if (after !== undefined) onChecked?.(command, meta)
    }
  }

  return {
    ...instance,
    apply,
    upgrade: (from, to) => {
      const migration = `the migration to version ${to}`
      const checkUnchanged = isImmutable ? watch(migration) : undefined
      deterministic(migration, () => instance.upgrade(from, to))
      checkUnchanged?.()
    }
  }
}
