/**
 * The interface of state machines: what the reducer form guarantees, what the contract detects, and the types of
 * `Counter.Raft`.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Schema from "effect/Schema"
import * as MachineContract from "@effect-raft/testing/internal/contracts/MachineContract"
import * as ReducerMachine from "./fixtures/ReducerMachine.ts"

const CounterCommand = Schema.TaggedUnion({ Increment: { by: Schema.Int }, Reset: {} })

class Counter extends ReducerMachine.Service("test/Counter", {
  command: CounterCommand,
  reply: Schema.Int,
  state: Schema.Int,
  initial: 0,
  apply: (total, command) => {
    const next = command._tag === "Reset" ? 0 : Math.trunc((total + command.by) % 1_000_000)
    return { state: next, reply: next }
  }
}) {}

describe("a reducer meets the contract", () => {
  for (const { name, check } of MachineContract.cases) {
    it.prop(name, [MachineContract.commands(CounterCommand)], ([commands]) =>
      check(Counter.machine, commands)
    )
  }
})

describe("the contract", () => {
  const run = [
    { _tag: "Increment", by: 1 },
    { _tag: "Increment", by: 2 },
    { _tag: "Reset" },
    { _tag: "Increment", by: 4 }
  ] satisfies ReadonlyArray<typeof CounterCommand.Type>

  const violated = (machine: typeof Counter.machine): ReadonlyArray<string> =>
    MachineContract.cases
      .filter(({ check }) => {
        try {
          check(machine, run)
          return false
        } catch (error) {
          if (error instanceof MachineContract.ContractViolation) return true
          throw error
        }
      })
      .map(({ name }) => name)

  const instances = (change: (instance: Inst) => Inst): typeof Counter.machine => ({
    ...Counter.machine,
    make: () => change(Counter.machine.make())
  })
  type Inst = ReturnType<typeof Counter.machine.make>

  it("accepts a correct machine", () => {
    assert.deepStrictEqual(violated(instances((instance) => instance)), [])
  })

  it("detects a machine whose replies depend on more than its arguments", () => {
    let outside = 0
    const machine = instances((instance) => ({
      ...instance,
      apply: (command, meta) => instance.apply(command, meta) + outside++
    }))
    assert.include(violated(machine), "two copies that apply the same commands agree in replies and state")
  })

  it("detects a snapshot that is taken only when it is read", () => {
    const machine = instances((instance) => ({
      ...instance,
      snapshot: () => ({ [Symbol.iterator]: () => instance.snapshot()[Symbol.iterator]() })
    }))
    assert.include(violated(machine), "later commands do not change a snapshot, even if it is read late")
  })

  it("detects a restore that adds to the state", () => {
    const machine = instances((instance) => ({
      ...instance,
      restore: () => ({ add: () => undefined, finish: () => undefined })
    }))
    assert.includeMembers(Array.from(violated(machine)), [
      "a restored copy behaves like the original",
      "restoring replaces the state"
    ])
  })

  it("detects a codec that loses data", () => {
    const machine: typeof Counter.machine = {
      ...Counter.machine,
      command: { ...Counter.machine.command, decode: () => ({ _tag: "Reset" }) }
    }
    assert.include(violated(machine), "a command is the same after encoding and decoding")
  })
})

describe("codecs", () => {
  it("invalid bytes are refused with a SchemaError", () => {
    assert.throws(() => Counter.machine.command.decode(Uint8Array.of(255, 255, 255)), Schema.SchemaError)
  })

  it("encoded bytes do not change when another command is encoded", () => {
    const first = Counter.machine.command.encode({ _tag: "Increment", by: 1 })
    const copy = first.slice()
    Counter.machine.command.encode({ _tag: "Increment", by: 999_999 })
    assert.deepStrictEqual(first, copy)
  })
})
