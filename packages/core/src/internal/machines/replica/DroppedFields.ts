/**
 * Finds the fields that a snapshot of a node's state machines drops, because their Schemas don't declare them
 * (see `UndeclaredFields`). What follows from such a field depends on what the snapshot is for:
 *
 * - One that would replace a log, this node's or a peer's, is refused. The log then keeps the data until a
 *   version declares or removes the field. The trial of an upgrade refuses a version that would lead there.
 * - A backup is taken all the same, and its header lists the fields. Without it, all data would be at risk.
 * - A forced recovery continues and logs the fields, because only a running cluster can switch to a version
 *   that declares them.
 *
 * Storing the fields is no way out. Without a Schema, an object that many records share would be written for
 * each of them, and many values would come back as a different type.
 */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type * as AST from "effect/SchemaAST"
import { LossyState } from "../../raft/snapshots/CapturedSnapshot.ts"
import { escape } from "../../util/ErrorText.ts"
import { isSchema } from "../definition/Machine.ts"
import * as Versions from "../definition/Versions.ts"
import type { SnapshotMeta } from "../model/SnapshotMeta.ts"
import * as UndeclaredFields from "../state/UndeclaredFields.ts"
import type { Replica } from "./Replica.ts"

/** The paths of the dropped fields, by the name of their state machine. Other machines have no entry. */
export type DroppedFields = ReadonlyMap<string, ReadonlyArray<string>>

/**
 * Captures the current states, so call it together with the `snapshot` that it is for. The returned effect
 * searches them, and lets other fibers run between its steps.
 */
export const capture = (replicas: ReadonlyArray<Replica>): Effect.Effect<DroppedFields> => {
  const captured = replicas.flatMap(({ lifecycle, machine, version, view }) => {
    if (lifecycle() !== "Present") return []
    const { state: schema } = Versions.at(machine, version()).definition
    return isSchema(schema) ? [{ name: machine.name, ast: schema.ast, state: view().state }] : []
  })
  return searchAll(captured)
}

interface CapturedState {
  readonly name: string
  readonly ast: AST.AST
  readonly state: unknown
}

const searchAll = Effect.fnUntraced(function* (captured: ReadonlyArray<CapturedState>) {
  const dropped = new Map<string, ReadonlyArray<string>>()
  for (const { ast, name, state } of captured) {
    const paths = yield* runSteps(UndeclaredFields.search(ast, state, "state"))
    if (paths.length > 0) dropped.set(name, paths)
  }
  return dropped
})

const runSteps = Effect.fnUntraced(function* (steps: UndeclaredFields.Steps<ReadonlyArray<string>>) {
  while (true) {
    const step = Result.try(() => steps.next())
    // Only an invalid state throws, such as a cyclic one. Encoding it fails too, with the better message.
    if (Result.isFailure(step)) return []
    if (step.success.done === true) return step.success.value
    yield* Effect.yieldNow
  }
})

/** Such as "state.payments[].currency of app/Ledger". */
export const describe = (dropped: DroppedFields): string =>
  escape(Array.from(dropped, ([name, paths]) => `${paths.join(", ")} of ${name}`).join("; "))

/** The `check` of a snapshot that would replace a log. */
export const refuse = (search: Effect.Effect<DroppedFields>): Effect.Effect<void, LossyState> =>
  Effect.flatMap(search, (dropped) => {
    if (dropped.size === 0) return Effect.void
    const message =
      `it would drop ${describe(dropped)}, which the state's Schema does not declare. Deploy a version that ` +
      "declares each such field, or that no longer stores it and removes it in `migrate`"
    return Effect.fail(new LossyState(message))
  })

/** Lists the dropped fields in the metadata of a backup. */
export const addToMeta = (meta: SnapshotMeta, dropped: DroppedFields): SnapshotMeta => {
  if (dropped.size === 0) return meta
  const machines = (meta.machines ?? []).map((section) => {
    const droppedFields = dropped.get(section.name)
    return droppedFields === undefined ? section : { ...section, droppedFields }
  })
  return { ...meta, machines }
}
