/**
 * The shortest proof that a history is not linearizable: a few of its operations that already have no valid
 * order.
 */
import * as Linearizability from "@effect-raft/testing/Linearizability"

type Operations = ReadonlyArray<Linearizability.KvOperation>

/** The most histories to check, and the steps for each. */
const maxChecks = 1_000
const maxSteps = 200_000

/**
 * Removes operations while the rest still has no valid order. `operations` are those of one key, write each
 * value once, and delete nothing.
 */
export const shortest = (operations: Operations): Operations => {
  const writers = new Map(
    operations.flatMap((operation) => valuesIn(operation).written.map((text) => [text, operation]))
  )
  let checks = 0
  // A comparison that failed needs all writes, and most violations show without it.
  const others = operations.filter((operation) => !hasFailedComparison(operation))
  let rest = hasNoOrder(others) ? others : operations
  let size = Math.ceil(rest.length / 2)
  while (size >= 1) {
    const before = rest.length
    for (let from = 0; from < rest.length && checks < maxChecks;) {
      const fewer = withWriters(rest.toSpliced(from, size), rest, writers)
      checks++
      if (fewer.length < rest.length && hasNoOrder(fewer)) rest = fewer
      else from += size
    }
    // Without one operation, another one may not be needed either.
    if (size > 1 || rest.length === before) size = Math.floor(size / 2)
  }
  return rest
}

const hasNoOrder = (operations: Operations): boolean =>
  Linearizability.check(Linearizability.KvModel, operations, { maxSteps })._tag === "NotLinearizable"

/**
 * Adds the writes whose values are read, so that what is left out can be left out of a valid order too. A
 * comparison that failed may depend on any write.
 */
const withWriters = (
  chosen: Operations,
  all: Operations,
  writers: ReadonlyMap<string, Linearizability.KvOperation>
): Operations => {
  const wanted = new Set(chosen)
  for (const operation of wanted) {
    for (const text of valuesIn(operation).seen) {
      const writer = writers.get(text)
      if (writer !== undefined) wanted.add(writer)
    }
  }
  const needsAll = chosen.some(hasFailedComparison)
  return all.filter((operation) => wanted.has(operation) || (needsAll && operation.input.op !== "get"))
}

const hasFailedComparison = ({ input, outcome }: Linearizability.KvOperation): boolean =>
  input.op === "cas" && outcome._tag === "Ok" && outcome.output === false

const valuesIn = ({ input, outcome }: Linearizability.KvOperation) => {
  const read = input.op === "get" && outcome._tag === "Ok" ? outcome.output : undefined
  const expected = input.op === "cas" ? input.expected : undefined
  return {
    written: "value" in input ? [input.value] : [],
    seen: [read, expected].filter((value) => typeof value === "string")
  }
}
