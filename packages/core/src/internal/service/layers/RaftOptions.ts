/**
 * The options of a node with state machines, in addition to those of Raft (`raft/layer/NodeOptions.ts`).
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

/** A snapshot of a database is only an fsync, so it can be frequent. */
const databaseDefaults = { snapshotEveryBytes: 8 * 1024 * 1024 }

/** Validates the list of a node's state machines. */
export const checkMachines = Effect.fnUntraced(function* (machines: ReadonlyArray<Machine>) {
  const invalid = (detail: string) => new InvalidOptions({ option: "machines", detail })
  if (machines.length === 0 || machines.length > maxMachines)
    return yield* invalid(`expected 1 to ${maxMachines} state machines, got ${machines.length}`)
  for (const [at, { id, name, validate }] of machines.entries()) {
    const other = machines.slice(0, at).find((earlier) => earlier.id === id)?.name
    if (other === name) return yield* invalid(`${name} is in the list twice; list only its newest version`)
    if (other !== undefined)
      return yield* invalid(`the names ${other} and ${name} have the same hash; rename one`)
    yield* Effect.try({
      try: validate,
      // Its stack would show only the library.
      catch: (cause) =>
        Object.assign(new InvalidOptions({ option: name, detail: messageOf(cause) }), { stack: "" })
    })
  }
  const databases = machines.filter((machine) => machine.isDatabase).map(({ name }) => name)
  if (databases.length > 1)
    return yield* invalid(
      `${databases.join(" and ")} each have a database, but only one machine per node can. Put their tables into one machine`
    )
})

/** Handshakes and the metadata of snapshots name all of them, and have a limited size. */
const maxMachines = 32

/** Checks that decoded options fit together, before anything is started. */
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
