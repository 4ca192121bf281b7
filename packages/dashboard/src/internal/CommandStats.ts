/**
 * Counts the commands that one state machine applies. It runs from the start, so it does little: no payload
 * is kept.
 */
import type { MachineService } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as Predicate from "effect/Predicate"
import type { MachineActivity } from "./Contract.ts"

/** The percentiles of a command are those of its last calls. */
const keptLatencies = 200
const keptCommands = 8

interface Counts {
  count: number
  errors: number
  defects: number
  timed: number
  /** A ring, in milliseconds. */
  readonly latencies: Array<number>
}

export const toPercentiles = (latencies: ReadonlyArray<number>) => {
  const sorted = latencies.toSorted((a, b) => a - b)
  const percentile = (share: number) => sorted[Math.ceil(share * sorted.length) - 1] ?? null
  return { p50Millis: percentile(0.5), p99Millis: percentile(0.99) }
}

export type CommandStats = Effect.Success<ReturnType<typeof make>>

/** Counts until the Scope closes. */
export const make = Effect.fnUntraced(function* ({ node, replica }: MachineService) {
  /** By tag, of which a definition has few. */
  const byTag = new Map<string, Counts>()
  /** A ring. */
  const last: Array<MachineActivity["last"][number]> = []
  let total = 0

  replica.onCommand = (name = "(undecodable)", result, { index, timestampMillis }) => {
    let counts = byTag.get(name)
    if (counts === undefined)
      byTag.set(name, (counts = { count: 0, errors: 0, defects: 0, timed: 0, latencies: [] }))
    counts.count += 1
    let error: string | null = null
    if (!("isError" in result)) {
      counts.defects += 1
      error = result._tag
    } else if (result.isError) {
      counts.errors += 1
      // Only its name, because the fields of an error are the application's data.
      error = Predicate.hasProperty(result.value, "_tag") ? String(result.value._tag).slice(0, 100) : "Error"
    }
    const appendedMillis = node.appendedMillis(index)
    if (appendedMillis !== undefined)
      counts.latencies[counts.timed++ % keptLatencies] = node.nowMillis() - appendedMillis
    last[total++ % keptCommands] = { index, atMillis: timestampMillis, name, error, payload: null }
  }
  yield* Effect.addFinalizer(() => Effect.sync(() => (replica.onCommand = undefined)))

  return (): Pick<MachineActivity, "commands" | "last"> => ({
    commands: Array.from(byTag, ([name, { count, defects, errors, latencies }]) => ({
      name,
      count,
      errors,
      defects,
      ...toPercentiles(latencies)
    })).sort((a, b) => a.name.localeCompare(b.name)),
    last: last.toSorted((a, b) => b.index - a.index)
  })
})
