/** Random commands, reads, snapshots and restores of the machine, compared with the `StoreModel`. */
import { makeRng } from "@effect-raft/testing/Faults"
import { restoreFrom } from "@effect-raft/testing/internal/disk/SimulatedDatabases"
import { assert } from "@effect/vitest"
import { metaAt } from "../../../../tests/support/fixtures/Meta.ts"
import type { KvCommand } from "../../src/KvMachine.ts"
import { filterNames, type RangeRequest, sortFields } from "../../src/internal/machine/RangeRequest.ts"
import type * as TxnCommand from "../../src/internal/machine/TxnCommand.ts"
import * as TxnValidation from "../../src/internal/machine/TxnValidation.ts"
import type { Bounds } from "../../src/internal/store/KeyRange.ts"
import { readable, StoreModel } from "./StoreModel.ts"
import * as Fixture from "../../../../tests/support/fixtures/KvFixture.ts"

// In the order of UTF-16 code units, the last four have another order. Two of them are bytes that are not
// UTF-8.
const letters = ["a", "b", "\udcef", "\uffff", "\u{1f511}", "\udcff"]

const { machine } = Fixture

/** Returns how often each thing happened. */
export const run = (seed: number, rounds: number): Readonly<Record<string, number>> => {
  const rng = makeRng(seed)
  const isOneOf = (sides: number) => rng.below(sides) === 0
  const text = (most: number) =>
    Array.from({ length: rng.below(most + 1) }, () => letters[rng.below(letters.length)]!).join("")
  const key = () => letters[rng.below(letters.length)]! + text(1)
  const value = () => Uint8Array.from({ length: rng.below(4) }, () => rng.below(3))
  const range = (): Bounds =>
    isOneOf(3)
      ? { from: text(2), to: isOneOf(3) ? null : text(2) }
      : ((one) => ({ from: one, to: `${one}\0` }))(key())
  const request = (): RangeRequest => ({
    range: range(),
    ...(isOneOf(2) ? { limit: rng.below(6) } : {}),
    ...(isOneOf(2) ? { isReversed: isOneOf(2) } : {}),
    ...(isOneOf(3) ? { keysOnly: true } : {}),
    ...(isOneOf(2) ? { sortBy: sortFields[rng.below(sortFields.length)]!, complete: isOneOf(2) } : {}),
    ...(isOneOf(3)
      ? {
          [filterNames[rng.below(filterNames.length)]!]:
            model.entries[rng.below(model.entries.length + 1)]?.revision ?? -1
        }
      : {})
  })
  const model = new StoreModel()

  const comparison = (): TxnCommand.Comparison => {
    const relation = (["=", "!=", "<", ">"] as const)[rng.below(4)]!
    const field = (["value", "revision", "createRevision", "version", "lease"] as const)[rng.below(5)]!
    if (field === "value") return { range: range(), field, relation, to: value() }
    if (field === "lease") return { range: range(), field, relation, to: BigInt(rng.below(3) - 1) }
    // Numbers that occur, so that some comparisons hold.
    const entry = model.entries[rng.below(model.entries.length + 1)]
    return { range: range(), field, relation, to: entry?.[field] ?? rng.below(3) }
  }
  const operations = (depth: number): ReadonlyArray<TxnCommand.Operation> =>
    Array.from({ length: rng.below(4) }, (): TxnCommand.Operation => {
      const previous = isOneOf(2)
      const kind = rng.below(depth < 3 ? 8 : 7)
      if (kind < 3) {
        const lease = isOneOf(4) ? "keep" : null
        return { _tag: "Put", key: key(), value: isOneOf(6) ? null : value(), lease, previous }
      }
      if (kind < 5) return { _tag: "Delete", range: range(), previous }
      if (kind < 7) return { _tag: "Range", ...request() }
      return { _tag: "Txn", ...txn(depth + 1) }
    })
  const txn = (depth: number): TxnCommand.Txn => ({
    if: Array.from({ length: rng.below(3) }, comparison),
    then: operations(depth),
    else: operations(depth)
  })
  const command = (): KvCommand => {
    const current = model.entries[rng.below(model.entries.length + 1)]
    const condition = isOneOf(4) ? { _tag: "IfMatch" as const, revision: current?.revision ?? 1 } : undefined
    if (isOneOf(12)) return { _tag: "Compact", revision: Math.max(0, model.revision + 5 - rng.below(40)) }
    switch (rng.below(4)) {
      case 0:
        return {
          _tag: "Put",
          key: key(),
          value: value(),
          ...(isOneOf(4) ? { condition: { _tag: "IfAbsent" } } : {})
        }
      case 1:
        return {
          _tag: "Delete",
          key: current?.key ?? key(),
          ...(condition === undefined ? {} : { condition })
        }
      default:
        return { _tag: "Txn", ...txn(1) }
    }
  }

  let instance = Fixture.make()
  let firstRevision = 0
  const counts: Record<string, number> = {}
  const count = (what: string) => {
    counts[what] = (counts[what] ?? 0) + 1
  }
  for (let position = 0; position < rounds; position++) {
    const next = command()
    const meta = metaAt(position)
    if (next._tag === "Txn" && TxnValidation.validate(next) !== undefined) {
      count("refused")
      assert.throws(() => machine.command.encode(next))
    } else {
      const decoded = machine.command.decode(machine.command.encode(next))
      const reply = instance.apply(decoded as KvCommand, meta)
      const expected = model.apply(next, meta.index)
      const { succeeded } = Object(reply.value) as { readonly succeeded?: boolean }
      count(`${next._tag} ${reply._tag}${succeeded === undefined ? "" : ` ${succeeded}`}`)
      assert.deepStrictEqual(readable(reply), expected)
    }
    if (isOneOf(2)) {
      const asked = request()
      const at = isOneOf(3) ? model.states[rng.below(model.states.length)]! : model.states.at(-1)!
      const answer = instance.view().range({ ...asked, revision: at.revision })
      count(answer._tag)
      const oldest = Math.max(firstRevision, model.compactedRevision)
      if (at.revision < oldest)
        assert.deepStrictEqual(answer, { _tag: "NoHistory", oldest, revision: model.revision })
      else
        assert.deepStrictEqual(readable(answer), {
          _tag: "Entries",
          revision: at.revision,
          ...model.range(asked, at.entries)
        })
    }
    if (isOneOf(40)) {
      const restored = Fixture.make()
      restoreFrom(restored, instance.snapshot())
      instance = restored
      firstRevision = model.revision
      count("restored")
    }
  }
  return counts
}
