/**
 * Checks that a node could load a backup. Correct digests show only that the bytes are those that were
 * written.
 */
import * as Effect from "effect/Effect"
import { constVoid } from "effect/Function"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import type { Digest } from "effect/crypto/Digest"
import { type Backup, BackupError, Unloadable } from "./BackupFormat.ts"
import { CommandDefect } from "../model/Handler.ts"
import * as Signature from "../model/Signature.ts"
import type { Section, SnapshotMeta } from "../model/SnapshotMeta.ts"
import type { Replica } from "../replica/Replica.ts"
import * as DatabaseReplicas from "../database/DatabaseReplicas.ts"
import { compile } from "../definition/Compiler.ts"
import { type Machine, intercept } from "../definition/Machine.ts"
import * as Versions from "../definition/Versions.ts"
import { describeError, messageOf } from "../../util/ErrorText.ts"

/**
 * Reads the entire contents of a backup and loads them as a node would, so it needs as much memory as a node.
 * Returns their size in bytes. `machines` are state machine classes. For a machine that is not among them,
 * only the sessions and the schedule are loaded, not the state. Fails with `BackupError` if a node could not
 * start from the backup.
 *
 * @since 0.1.0
 * @category functions
 */
export const load = Effect.fnUntraced(function* <E>(
  { contents, header }: Backup<E>,
  machines: ReadonlyArray<{ readonly key: string }>
): Effect.fn.Return<number, BackupError | E, Digest> {
  const known = (machines as unknown as ReadonlyArray<MachineClass>).map(({ internals }) => internals.machine)
  const restoration = yield* tryLoad(() => beginRestore(known, header.snapshot))
  let bytes = 0
  yield* Stream.runForEach(contents, (chunk) =>
    tryLoad(() => {
      bytes += chunk.byteLength
      restoration.add(chunk)
      while (restoration.step());
    })
  )
  yield* tryLoad(restoration.finish)
  return bytes
})

interface MachineClass {
  readonly internals: { readonly machine: Machine }
}

export const checkSignature = (
  machine: Machine | undefined,
  { name, signatureHash, version }: Section
): void => {
  const signature = machine?.signatures()[version]
  if (signature && signatureHash !== undefined && signatureHash !== Signature.hash(signature))
    throw new Error(`it was written with different Schemas for version ${version} of ${name}`)
}

const beginRestore = (known: ReadonlyArray<Machine>, meta: SnapshotMeta) => {
  const machines = (meta.machines ?? []).map((section) => {
    const machine = known.find(({ name }) => name === section.name)
    checkSignature(machine, section)
    return machine ?? makePlaceholder(section.name, section.version)
  })
  const replicas = DatabaseReplicas.make(machines)
  const restoration = replicas.restore(meta)
  const finish = () => {
    restoration.finish()
    for (const replica of replicas.all) if (known.includes(replica.machine)) checkCommands(replica)
  }
  return { ...restoration, finish }
}

/**
 * A command that cannot be decoded stops every node when it is due. A command of an earlier version only
 * fails.
 */
const checkCommands = ({ machine, schedule, version }: Replica): void => {
  for (const item of schedule.iterate({ state: "Pending", kind: "Command" })) {
    try {
      Versions.decodeCommand(machine, version(), { body: item.payload })
    } catch (cause) {
      if (!(cause instanceof CommandDefect))
        throw new Error(
          `the scheduled item ${item.id} of ${machine.name} is not a valid command: ${messageOf(cause)}`,
          { cause }
        )
    }
  }
}

/** Stands in for a state machine that the caller does not have. */
const makePlaceholder = (name: string, version: number): Machine => {
  const restore = () => ({ add: constVoid, finish: constVoid })
  const machine = compile(name, {
    state: Schema.Null,
    initial: null,
    commands: { None: { apply: (state) => ({ state }) } }
  })
  return intercept({ ...machine, version, firstVersion: version }, () => ({ restore }))
}

const tryLoad = <A>(use: () => A): Effect.Effect<A, BackupError> =>
  Effect.try({
    try: use,
    catch: (cause) => new BackupError({ reason: new Unloadable({ detail: describeError(cause) }) })
  })
