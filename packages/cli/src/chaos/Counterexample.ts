/**
 * Shrinks a history that is not linearizable to a _counterexample_: a few of its operations that already have
 * no valid order. A run of `effect-raft chaos` records thousands of operations, and `Report` shows the user
 * only these few.
 *
 * Operations can't be left out arbitrarily. For example, without the write of a value, a correct read of that
 * value would look like a violation. {@link withDependencies} prevents such false counterexamples.
 *
 * A _failed comparison_ is a compare-and-set that was answered, but found another value than it expected.
 */
import * as Linearizability from "@effect-raft/testing/Linearizability"

type Operations = ReadonlyArray<Linearizability.KvOperation>

/** How many smaller histories `shrink` tries at most. After that, it returns what it has. */
const maxChecks = 1_000
/** The most search steps for the check of one history. */
const maxSteps = 200_000

/**
 * Removes operations as long as the rest still has no valid order. It tries to remove runs of consecutive
 * operations, first half of the history at a time, then a quarter, and so on down to single operations. The
 * result is small, but not necessarily the smallest counterexample.
 *
 * `operations` must have no valid order, belong to one key, write each value at most once, and delete
 * nothing.
 */
export const shrink = (operations: Operations): Operations => {
  const writerByValue = new Map(
    operations.flatMap((operation) => valuesIn(operation).written.map((value) => [value, operation]))
  )
  // While a failed comparison is kept, all writes must be kept too. Most violations show without failed
  // comparisons, so first try to drop them all.
  const withoutFailedComparisons = operations.filter((operation) => !isFailedComparison(operation))
  let kept = hasNoValidOrder(withoutFailedComparisons) ? withoutFailedComparisons : operations
  let checks = 0
  let runLength = Math.ceil(kept.length / 2)
  while (runLength >= 1) {
    const lengthBeforePass = kept.length
    let runStart = 0
    while (runStart < kept.length && checks < maxChecks) {
      const candidate = withDependencies(kept.toSpliced(runStart, runLength), kept, writerByValue)
      checks++
      // After a removal, later operations have moved up to `runStart`, so it does not advance.
      if (candidate.length < kept.length && hasNoValidOrder(candidate)) kept = candidate
      else runStart += runLength
    }
    // Removing an operation can make another one removable, such as the write whose value it has read. So the
    // pass over single operations is repeated until it removes nothing.
    const repeatsPass = runLength === 1 && kept.length !== lengthBeforePass
    if (!repeatsPass) runLength = Math.floor(runLength / 2)
  }
  return kept
}

/** Whether the check proves that there is no valid order. If it runs out of steps, the result is `false`. */
const hasNoValidOrder = (operations: Operations): boolean =>
  Linearizability.check(Linearizability.KvModel, operations, { maxSteps })._tag === "NotLinearizable"

/**
 * Returns `chosen`, together with the operations of `all` on which their results depend, in the order of
 * `all`. Any valid order of `all` then stays valid when it is reduced to the result. So if the result has no
 * valid order, that proves that `all` has none.
 *
 * An operation depends on the write of the value that it has read or expected. A failed comparison does not
 * tell which value it has found, so it may depend on any write.
 */
const withDependencies = (
  chosen: Operations,
  all: Operations,
  writerByValue: ReadonlyMap<string, Linearizability.KvOperation>
): Operations => {
  const needed = new Set(chosen)
  // The loop also visits the writers that it adds. That matters for a compare-and-set, which depends on an
  // earlier write itself.
  for (const operation of needed) {
    for (const value of valuesIn(operation).seen) {
      const writer = writerByValue.get(value)
      if (writer !== undefined) needed.add(writer)
    }
  }
  const needsAllWrites = chosen.some(isFailedComparison)
  return all.filter((operation) => needed.has(operation) || (needsAllWrites && operation.input.op !== "get"))
}

const isFailedComparison = ({ input, outcome }: Linearizability.KvOperation): boolean =>
  input.op === "cas" && outcome._tag === "Ok" && outcome.output === false

/**
 * The value that an operation tries to write (`written`), and the value that it has read or expects (`seen`).
 * Each list has at most one element.
 */
const valuesIn = ({ input, outcome }: Linearizability.KvOperation) => {
  const read = input.op === "get" && outcome._tag === "Ok" ? outcome.output : undefined
  const expected = input.op === "cas" ? input.expected : undefined
  return {
    written: "value" in input ? [input.value] : [],
    seen: [read, expected].filter((value) => typeof value === "string")
  }
}
