/**
 * Runs the real state machine of the key-value store, without a node, side by side with `StoreModel`, and
 * asserts that both give the same answers. `machine/store-model.slow.test.ts` calls it.
 *
 * Each _round_ applies one random command. Some rounds then read a random range, at the current or an older
 * revision, and a few replace the state machine by one that is restored from its snapshot.
 */
import { makeRng, type Rng } from "@effect-raft/testing/Faults"
import { restoreFrom } from "@effect-raft/testing/internal/disk/SimulatedDatabases"
import { assert } from "@effect/vitest"
import { metaAt } from "../../../../tests/support/fixtures/Meta.ts"
import type { KvCommand } from "../../src/KvMachine.ts"
import { filterNames, type RangeRequest, sortFields } from "../../src/internal/machine/RangeRequest.ts"
import type * as TxnCommand from "../../src/internal/machine/TxnCommand.ts"
import * as TxnValidation from "../../src/internal/machine/TxnValidation.ts"
import type { Bounds } from "../../src/internal/store/KeyRange.ts"
import { StoreModel, withDecodedEntries } from "./StoreModel.ts"
import * as Fixture from "../../../../tests/support/fixtures/KvFixture.ts"

/**
 * The letters of all keys, in byte order. They are few, so that commands often meet the same keys. The last
 * four sort differently as JavaScript strings, which exposes code that compares keys with `<`. "\udcef" and
 * "\udcff" stand for bytes that are not valid UTF-8 (see `Key.ts`).
 */
const letters = ["a", "b", "\udcef", "\uffff", "\u{1f511}", "\udcff"]

/** How deep the random transactions are nested at most. The outermost one has depth 1. */
const maxDepth = 3

const { machine } = Fixture

/**
 * Runs the rounds, and returns how often each outcome occurred, so that the test can check that the
 * interesting ones did. The keys of the result are:
 *
 * - the tags of a command and of its reply, such as "Compact Done";
 * - "Txn Done true" and "Txn Done false", by whether the transaction's comparisons held;
 * - "refused", for an invalid transaction;
 * - "Entries" and "NoHistory", the answers to reads;
 * - "restored".
 */
export const run = (seed: number, rounds: number): Readonly<Record<string, number>> => {
  const rng = makeRng(seed)
  const model = new StoreModel()
  const random = makeGenerators(rng, model)
  let instance = Fixture.make()
  /** The revision of the last restore. A snapshot has no change history, so no older state can be read. */
  let restoredRevision = 0
  const counts: Record<string, number> = {}
  const count = (outcome: string) => {
    counts[outcome] = (counts[outcome] ?? 0) + 1
  }

  const checkCommand = (round: number) => {
    const command = random.command()
    const meta = metaAt(round)
    // A random transaction may be invalid, for example by putting a key twice. It must not reach the log.
    if (command._tag === "Txn" && TxnValidation.validate(command) !== undefined) {
      count("refused")
      assert.throws(() => machine.command.encode(command))
      return
    }
    const decoded = machine.command.decode(machine.command.encode(command))
    const reply = instance.apply(decoded as KvCommand, meta)
    const expected = model.apply(command, meta.index)
    const outcome = `${command._tag} ${reply._tag}`
    count(outcome === "Txn Done" ? `${outcome} ${(reply.value as TxnCommand.TxnDone).succeeded}` : outcome)
    assert.deepStrictEqual(withDecodedEntries(reply), expected)
  }

  const checkRead = () => {
    const request = random.request()
    const { entries, revision } = random.oneIn(3) ? random.pick(model.states) : model.states.at(-1)!
    const answer = instance.view().range({ ...request, revision })
    count(answer._tag)
    const oldest = Math.max(restoredRevision, model.compactedRevision)
    if (revision < oldest) {
      assert.deepStrictEqual(answer, { _tag: "NoHistory", oldest, revision: model.revision })
      return
    }
    const expected = { _tag: "Entries", revision, ...model.range(request, entries) }
    assert.deepStrictEqual(withDecodedEntries(answer), expected)
  }

  const restoreFromSnapshot = () => {
    const restored = Fixture.make()
    restoreFrom(restored, instance.snapshot())
    instance = restored
    restoredRevision = model.revision
    count("restored")
  }

  for (let round = 0; round < rounds; round++) {
    checkCommand(round)
    if (random.oneIn(2)) checkRead()
    if (random.oneIn(40)) restoreFromSnapshot()
  }
  return counts
}

/**
 * Generators of random commands and read requests. They often take keys and revisions from the model's
 * current entries, because conditions and filters would otherwise hardly ever match. The probabilities are
 * arbitrary.
 */
const makeGenerators = (rng: Rng, model: StoreModel) => {
  const oneIn = (chances: number) => rng.below(chances) === 0
  const pick = <A>(choices: ReadonlyArray<A>): A => choices[rng.below(choices.length)]!
  const entryOrNone = () => pick([...model.entries, undefined])
  const text = (maxLetters: number) =>
    Array.from({ length: rng.below(maxLetters + 1) }, () => pick(letters)).join("")
  const key = () => pick(letters) + text(1)
  /** Up to three bytes from 0 to 2, so that values are often equal. */
  const value = () => Uint8Array.from({ length: rng.below(4) }, () => rng.below(3))

  /** Usually a single key. Otherwise the bounds are arbitrary, and `to` may even be before `from`. */
  const range = (): Bounds => {
    if (oneIn(3)) return { from: text(2), to: oneIn(3) ? null : text(2) }
    const onlyKey = key()
    return { from: onlyKey, to: `${onlyKey}\0` }
  }

  const request = (): RangeRequest => ({
    range: range(),
    ...(oneIn(2) ? { limit: rng.below(6) } : {}),
    ...(oneIn(2) ? { isReversed: oneIn(2) } : {}),
    ...(oneIn(3) ? { keysOnly: true } : {}),
    ...(oneIn(2) ? { sortBy: pick(sortFields), complete: oneIn(2) } : {}),
    // A filter accepts any integer, even -1, which is no revision.
    ...(oneIn(3) ? { [pick(filterNames)]: entryOrNone()?.revision ?? -1 } : {})
  })

  const comparison = (): TxnCommand.Comparison => {
    const relation = pick(["=", "!=", "<", ">"] as const)
    const field = pick(["value", "revision", "createRevision", "version", "lease"] as const)
    if (field === "value") return { range: range(), field, relation, to: value() }
    // No entry has a lease, which counts as 0. It is compared with -1, 0 or 1.
    if (field === "lease") return { range: range(), field, relation, to: BigInt(rng.below(3) - 1) }
    const entry = entryOrNone()
    return { range: range(), field, relation, to: entry?.[field] ?? rng.below(3) }
  }

  const operation = (depth: number): TxnCommand.Operation => {
    const previous = oneIn(2)
    // A kind that is listed more often is chosen more often.
    const flatKinds = ["Put", "Put", "Put", "Delete", "Delete", "Range", "Range"] as const
    const kind = pick(depth < maxDepth ? ([...flatKinds, "Txn"] as const) : flatKinds)
    switch (kind) {
      case "Put": {
        const lease = oneIn(4) ? "keep" : null
        return { _tag: "Put", key: key(), value: oneIn(6) ? null : value(), lease, previous }
      }
      case "Delete":
        return { _tag: "Delete", range: range(), previous }
      case "Range":
        return { _tag: "Range", ...request() }
      case "Txn":
        return { _tag: "Txn", ...txn(depth + 1) }
    }
  }

  const branch = (depth: number) => Array.from({ length: rng.below(4) }, () => operation(depth))

  const txn = (depth: number): TxnCommand.Txn => ({
    if: Array.from({ length: rng.below(3) }, comparison),
    then: branch(depth),
    else: branch(depth)
  })

  const command = (): KvCommand => {
    const entryToDelete = entryOrNone()
    const ifMatch = { _tag: "IfMatch", revision: entryToDelete?.revision ?? 1 } as const
    const deleteOptions = oneIn(4) ? { condition: ifMatch } : {}
    // The revision is near the current one, so that it may be valid, in the future, or already compacted.
    if (oneIn(12)) return { _tag: "Compact", revision: Math.max(0, model.revision + 5 - rng.below(40)) }
    switch (pick(["Put", "Delete", "Txn", "Txn"] as const)) {
      case "Put":
        return {
          _tag: "Put",
          key: key(),
          value: value(),
          ...(oneIn(4) ? { condition: { _tag: "IfAbsent" } } : {})
        }
      case "Delete":
        return { _tag: "Delete", key: entryToDelete?.key ?? key(), ...deleteOptions }
      case "Txn":
        return { _tag: "Txn", ...txn(1) }
    }
  }

  return { command, oneIn, pick, request }
}
