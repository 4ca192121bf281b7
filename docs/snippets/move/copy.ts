import { Array, Effect } from "effect"
import { FrozenStock } from "./FrozenStock.ts"
import { SqlStock } from "./SqlStock.ts"

export const copy = Effect.gen(function* () {
  const source = yield* FrozenStock
  const target = yield* SqlStock
  const entries = Object.entries(yield* source.state())
  for (const rows of Array.chunksOf(entries, 500)) yield* target.Import({ rows })
  return entries.length
})
