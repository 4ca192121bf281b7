/**
 * Validates the options of a node with state machines, which extend those of a plain Raft node
 * (`raft/layer/NodeOptions.ts`). There are two steps:
 *
 * 1. `schema` checks each option by itself, and converts durations and sizes to numbers.
 * 2. `check` fills in the defaults, and checks that the options fit together.
 *
 * `checkMachines` validates the list of state machines. All of this happens before the node starts, and a
 * failure is reported as `InvalidOptions`.
 */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Struct from "effect/Struct"
import { InvalidOptions, type RaftConfig } from "../../../RaftConfig.ts"
import type * as RaftNode from "../../../RaftNode.ts"
import * as NodeOptions from "../../raft/layer/NodeOptions.ts"
import type * as MachineRecovery from "../../machines/recovery/MachineRecovery.ts"
import type { Machine } from "../../machines/definition/Machine.ts"
import { MachineConfig, machineSettings } from "../../machines/model/MachineConfig.ts"
import { leaseSettings, raftSettings, snapshotSettings } from "../../raft/model/ResolvedConfig.ts"
import { messageOf } from "../../util/ErrorText.ts"
import * as OptionSchema from "../../util/OptionSchema.ts"

/** The options of a node, after the durations and sizes in its `config` were converted to numbers. */
export interface Options extends Omit<RaftNode.Options, "config"> {
  readonly config?: (typeof MachineConfig)["~type.make.in"]
}

/** The Schema of the option `config`, in which every setting is optional. */
export const config = OptionSchema.struct<RaftConfig>()(
  Struct.map({ ...raftSettings, ...leaseSettings, ...snapshotSettings, ...machineSettings }, Schema.optional)
)

export const schema = OptionSchema.struct<RaftNode.Options>()({
  ...NodeOptions.schema.fields,
  config: Schema.optional(config),
  release: Schema.optional(
    Schema.String.check(Schema.isPattern(/^[ -~]{1,64}$/, { expected: "1 to 64 printable ASCII characters" }))
  ),
  exactlyOnce: Schema.optional(Schema.Boolean),
  acceptHistory: Schema.optional(Schema.Boolean)
})

/** The validated options, as `Wiring` needs them. */
export type Checked = Omit<MachineRecovery.Options, "machines">

/**
 * The defaults that differ on a node with a database. Its state is already on disk, so a snapshot costs only
 * an fsync, and can be taken more often.
 */
const databaseDefaults = { snapshotEveryBytes: 8 * 1024 * 1024 }

/**
 * The most state machines that a node can run. Handshakes and the metadata of a snapshot list all of them,
 * and both have a limited size.
 */
const maxMachines = 32

/** Validates the list of a node's state machines. */
export const checkMachines = Effect.fnUntraced(function* (machines: ReadonlyArray<Machine>) {
  const invalid = (detail: string) => new InvalidOptions({ option: "machines", detail })
  if (machines.length === 0 || machines.length > maxMachines)
    return yield* invalid(`expected 1 to ${maxMachines} state machines, got ${machines.length}`)
  for (const [index, { id, name, validate }] of machines.entries()) {
    // Log entries identify a state machine by its id, which is a 24-bit hash of its name.
    const earlierName = machines.slice(0, index).find((earlier) => earlier.id === id)?.name
    if (earlierName === name)
      return yield* invalid(`${name} is in the list twice; list only its newest version`)
    if (earlierName !== undefined)
      return yield* invalid(`the names ${earlierName} and ${name} have the same hash; rename one`)
    // `validate` throws if this process cannot run the state machine.
    yield* Effect.try({
      try: validate,
      // The error gets an empty stack trace, because it would show only the library's code.
      catch: (cause) =>
        Object.assign(new InvalidOptions({ option: name, detail: messageOf(cause) }), { stack: "" })
    })
  }
  const databases = machines.filter((machine) => machine.isDatabase).map(({ name }) => name)
  if (databases.length > 1)
    return yield* invalid(
      `${databases.join(" and ")} each have a database, but only one state machine per node can. Put their tables into one state machine`
    )
})

/** Fills in the defaults of decoded options, and checks that they fit together. */
export const check = Effect.fnUntraced(function* (
  options: Options,
  hasDatabase: boolean = false
): Effect.fn.Return<Checked, InvalidOptions> {
  const { acceptHistory, release } = options
  const checked = yield* NodeOptions.check(options, (config) =>
    MachineConfig.makeEffect({ ...(hasDatabase && databaseDefaults), ...config })
  )
  return { ...checked, acceptHistory, release }
})
