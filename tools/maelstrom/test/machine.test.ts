/** The lin-kv machine fulfils the contract of state machines, and its compare-and-set works as specified. */
import * as MachineContract from "@effect-raft/testing/internal/contracts/MachineContract"
import { describe, expect, it } from "@effect/vitest"
import * as Schema from "effect/Schema"
import { type LinKvCommand, LinKvMachine, type LinKvReply } from "../src/LinKv.ts"

/** Few keys and values, so that commands often use the same ones. */
const Key = Schema.Literals(["1", '"1"'])
const Value = Schema.Literals(["1", "2", "null"])
const Command = Schema.TaggedUnion({
  Write: { key: Key, value: Value },
  CompareAndSet: { key: Key, from: Value, to: Value, createIfAbsent: Schema.Boolean }
})

const runs = MachineContract.commands(Command)

describe("the contract", () => {
  for (const { name, check } of MachineContract.cases) {
    it.prop(name, [runs], ([commands]) => check(LinKvMachine.machine, commands))
  }
})

it.prop("the machine gives the same answers as a map", [runs], ([commands]) => {
  const machine = LinKvMachine.machine.make()
  const map = new Map<string, string>()
  commands.forEach((command, position) => {
    expect(machine.apply(command, MachineContract.metaAt(position))).toEqual(applyTo(map, command))
  })
})

const applyTo = (map: Map<string, string>, command: LinKvCommand): LinKvReply => {
  const found = map.get(command.key)
  if (command._tag === "CompareAndSet" && found !== command.from) {
    if (found !== undefined) return { _tag: "Different", found }
    if (!command.createIfAbsent) return { _tag: "Absent" }
  }
  map.set(command.key, command._tag === "Write" ? command.value : command.to)
  return { _tag: "Written" }
}
