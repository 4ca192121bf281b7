/**
 * The requirements for every state machine, as cases that you run against yours.
 *
 * Raft assumes that equal commands result in equal copies, and that a snapshot represents the commands before it. If a
 * machine violates this, nothing fails immediately: the copies diverge, or a node has another state after a restart.
 * These cases detect it in a test. States are compared by their snapshots, commands and replies by their encoded bytes.
 *
 * @since 0.1.0
 */
import type { Class } from "@effect-raft/core/StateMachine"
import { payloadOf, type Tagged } from "@effect-raft/core/unstable"
import type * as Arbitrary from "effect/Arbitrary"
import * as Schema from "effect/Schema"
import * as MachineContract from "./internal/contracts/MachineContract.ts"

export { ContractViolation, metaAt } from "./internal/contracts/MachineContract.ts"

/**
 * One requirement. `check` throws a `ContractViolation` if the machine does not meet it for these commands.
 *
 * @category models
 * @since 0.1.0
 */
export interface ContractCase<Command> {
  readonly name: string
  readonly check: (commands: ReadonlyArray<Command>) => void
}

/**
 * All requirements for a machine.
 *
 * @example
 * ```ts
 * import { StateMachine } from "@effect-raft/core"
 * import { StateMachineContract } from "@effect-raft/testing"
 * import { it } from "@effect/vitest"
 * import { Schema } from "effect"
 *
 * class Name extends StateMachine.Service<Name>()("Name", {
 *   state: Schema.String,
 *   initial: "",
 *   commands: { Set: { payload: { to: Schema.String }, apply: (_, { to }) => ({ state: to }) } }
 * }) {}
 *
 * for (const { name, check } of StateMachineContract.cases(Name)) {
 *   it.prop(name, [StateMachineContract.commands(Name)], ([commands]) => check(commands))
 * }
 * ```
 *
 * @category functions
 * @since 0.1.0
 */
export const cases = <Self, Name extends string, State, Command, Methods>(
  machine: Class<Self, Name, State, Command, Methods>
): ReadonlyArray<ContractCase<Command>> =>
  MachineContract.cases.map(({ check, name }) => ({
    name,
    check: (commands) =>
      check(MachineContract.newest(machine.internals.machine), commands as ReadonlyArray<Tagged>)
  }))

/**
 * Random lists of commands, derived from the Schemas of their payloads. Default `maxLength`: 40.
 *
 * @category functions
 * @since 0.1.0
 */
export const commands = <Self, Name extends string, State, Command, Methods>(
  machine: Class<Self, Name, State, Command, Methods>,
  options?: { readonly maxLength?: number }
): Arbitrary.Arbitrary<Array<Command>> => {
  const each = Object.entries(machine.internals.commands).map(([tag, schemas]) =>
    // The checks of the payload do not look at the tag.
    payloadOf(schemas).mapFields((fields) => ({ _tag: Schema.tag(tag), ...fields }), {
      unsafePreserveChecks: true
    })
  )
  return MachineContract.commands(Schema.Union(each) as unknown as Schema.Codec<Command, unknown>, options)
}
