/** The cases of `StateMachineContract`, for the untyped machine below a `StateMachine`. */
import * as Arbitrary from "effect/Arbitrary"
import type * as Schema from "effect/Schema"
import type { LogIndex, Term } from "@effect-raft/core/LogEntry"
import type { ApplyMeta } from "@effect-raft/core/StateMachine"
import { type Instance, type Machine, restoreFrom } from "@effect-raft/core/unstable"

/** One requirement. `check` throws a {@link ContractViolation} if the machine does not meet it. */
export interface Case {
  readonly name: string
  readonly check: <Command, Reply, View>(
    machine: Machine<Command, Reply, View>,
    commands: ReadonlyArray<Command>
  ) => void
}

/**
 * The machine does not meet a requirement.
 *
 * @category models
 * @since 0.1.0
 */
export class ContractViolation extends Error {
  override readonly name = "ContractViolation"
}

/** Random lists of commands, derived from the schema of a command. */
export const commands = <Command>(
  command: Schema.ConstraintCodec<Command, unknown>,
  options?: { readonly maxLength?: number }
): Arbitrary.Arbitrary<Array<Command>> =>
  Arbitrary.array(Arbitrary.schema(command), { maxLength: options?.maxLength ?? 40 })

/**
 * The meta of the command at `position`: as from one leader, with some milliseconds between commands.
 *
 * @category functions
 * @since 0.1.0
 */
export const metaAt = (position: number): ApplyMeta => ({
  index: (position + 1) as LogIndex,
  term: 1 as Term,
  timestampMillis: 1_700_000_000_000 + position * 7,
  termStartMillis: 1_700_000_000_000,
  uptimeMillis: position * 7,
  machineVersion: 0
})

/** A machine whose copies have switched to its newest version, to which the commands belong. */
export const newest = <Command, Reply, View>(
  machine: Machine<Command, Reply, View>
): Machine<Command, Reply, View> => ({
  ...machine,
  make: () => {
    const { version = 0 } = machine
    const instance = machine.make()
    instance.upgrade?.(0, version)
    return {
      ...instance,
      apply: (command, meta, bytes) => instance.apply(command, { ...meta, machineVersion: version }, bytes),
      restore: (origin) => instance.restore({ ...origin, version })
    }
  }
})

/** All requirements. */
export const cases: ReadonlyArray<Case> = [
  {
    name: "a command is the same after encoding and decoding",
    check: (machine, commands) => {
      for (const command of commands) {
        const bytes = machine.command.encode(command)
        expectSame(
          machine.command.encode(machine.command.decode(bytes.slice())),
          bytes,
          "the command's bytes"
        )
      }
    }
  },
  {
    name: "a reply is the same after encoding and decoding",
    check: (machine, commands) => {
      for (const bytes of repliesOf(machine, machine.make(), commands, 0)) {
        expectSame(machine.reply.encode(machine.reply.decode(bytes.slice())), bytes, "the reply's bytes")
      }
    }
  },
  {
    name: "two copies that apply the same commands agree in replies and state",
    check: (machine, commands) => {
      const [one, other] = [machine.make(), machine.make()]
      expectSameAll(repliesOf(machine, one, commands, 0), repliesOf(machine, other, commands, 0), "replies")
      expectSame(stateOf(one), stateOf(other), "the states of two copies")
    }
  },
  {
    name: "the state does not depend on a command's bytes after it was applied",
    check: (machine, commands) => {
      const [kept, overwritten] = [machine.make(), machine.make()]
      repliesOf(machine, kept, commands, 0)
      commands.forEach((command, position) => {
        const bytes = machine.command.encode(command).slice()
        overwritten.apply(machine.command.decode(bytes), metaAt(position), bytes)
        bytes.fill(0xee)
      })
      expectSame(stateOf(overwritten), stateOf(kept), "the state after the commands' bytes were overwritten")
    }
  },
  {
    name: "a restored copy behaves like the original",
    check: (machine, commands) => {
      const half = Math.floor(commands.length / 2)
      const [original, restored] = [machine.make(), machine.make()]
      repliesOf(machine, original, commands.slice(0, half), 0)
      restoreFrom(restored, original.snapshot())
      expectSame(stateOf(restored), stateOf(original), "the restored state")
      expectSameAll(
        repliesOf(machine, restored, commands.slice(half), half),
        repliesOf(machine, original, commands.slice(half), half),
        "replies after the snapshot"
      )
      // The files of equal states may differ, for example in their count of commits.
      const compared = machine.onDisk === undefined ? stateOf : digestOf
      expectSame(compared(restored), compared(original), "the state after further commands")
    }
  },
  {
    name: "later commands do not change a snapshot, even if it is read late",
    check: (machine, commands) => {
      const half = Math.floor(commands.length / 2)
      const instance = machine.make()
      repliesOf(machine, instance, commands.slice(0, half), 0)
      const then = stateOf(instance)
      const snapshot = instance.snapshot()
      repliesOf(machine, instance, commands.slice(half), half)
      expectSame(concat(snapshot), then, "a snapshot read after later commands")
    }
  },
  {
    name: "commands do not change a snapshot while it is read",
    check: (machine, commands) => {
      const half = Math.floor(commands.length / 2)
      const instance = machine.make()
      repliesOf(machine, instance, commands.slice(0, half), 0)
      const then = stateOf(instance)
      const pieces: Array<Uint8Array> = []
      let position = half
      for (const piece of instance.snapshot()) {
        pieces.push(piece.slice())
        if (position < commands.length) applyAt(machine, instance, commands[position]!, position++)
      }
      expectSame(concat(pieces), then, "a snapshot read between commands")
    }
  },
  {
    name: "restoring replaces the state",
    check: (machine, commands) => {
      const [full, empty] = [machine.make(), machine.make()]
      repliesOf(machine, full, commands, 0)
      restoreFrom(full, empty.snapshot())
      expectSame(stateOf(full), stateOf(empty), "the state after restoring an empty one")
    }
  },
  {
    name: "an incomplete restore does not change the state",
    check: (machine, commands) => {
      const half = Math.floor(commands.length / 2)
      const [original, target, expected] = [machine.make(), machine.make(), machine.make()]
      repliesOf(machine, original, commands, 0)
      const restoring = target.restore({ index: 0, version: 0 })
      for (const piece of original.snapshot()) restoring.add(piece)
      repliesOf(machine, target, commands.slice(0, half), 0)
      repliesOf(machine, expected, commands.slice(0, half), 0)
      expectSame(stateOf(target), stateOf(expected), "the state while another is restored")
      restoring.finish()
      expectSame(stateOf(target), stateOf(original), "the restored state")
    }
  },
  {
    name: "a snapshot can be restored from pieces of any size",
    check: (machine, commands) => {
      const [original, restored] = [machine.make(), machine.make()]
      repliesOf(machine, original, commands, 0)
      const bytes = stateOf(original)
      restoreFrom(
        restored,
        Array.from(bytes, (byte) => Uint8Array.of(byte))
      )
      expectSame(stateOf(restored), bytes, "the state restored byte by byte")
    }
  }
]

const repliesOf = <Command, Reply, View>(
  machine: Machine<Command, Reply, View>,
  instance: Instance<Command, Reply, View>,
  commands: ReadonlyArray<Command>,
  from: number
): Array<Uint8Array> =>
  commands.map((command, position) =>
    machine.reply.encode(applyAt(machine, instance, command, from + position)).slice()
  )

const applyAt = <Command, Reply, View>(
  machine: Machine<Command, Reply, View>,
  instance: Instance<Command, Reply, View>,
  command: Command,
  position: number
): Reply => instance.apply(command, metaAt(position), machine.command.encode(command))

const stateOf = <Command, Reply, View>(instance: Instance<Command, Reply, View>): Uint8Array =>
  concat(instance.snapshot())

const digestOf = <Command, Reply, View>(instance: Instance<Command, Reply, View>): Uint8Array => {
  const step = instance.digest!()
  let digest = step()
  while (digest === undefined) digest = step()
  return new Uint8Array(Float64Array.of(digest).buffer)
}

const concat = (pieces: Iterable<Uint8Array>): Uint8Array => {
  const bytes: Array<number> = []
  for (const piece of pieces) for (const byte of piece) bytes.push(byte)
  return Uint8Array.from(bytes)
}

const expectSameAll = (
  actual: ReadonlyArray<Uint8Array>,
  expected: ReadonlyArray<Uint8Array>,
  what: string
): void => {
  actual.forEach((bytes, position) => expectSame(bytes, expected[position]!, `${what}, number ${position}`))
}

const expectSame = (actual: Uint8Array, expected: Uint8Array, what: string): void => {
  const same = actual.byteLength === expected.byteLength && actual.every((byte, at) => byte === expected[at])
  if (!same) throw new ContractViolation(`${what} differ: [${preview(actual)}] is not [${preview(expected)}]`)
}

const preview = (bytes: Uint8Array): string =>
  bytes.byteLength <= 64
    ? bytes.join(" ")
    : `${bytes.subarray(0, 64).join(" ")} … (${bytes.byteLength} bytes)`
