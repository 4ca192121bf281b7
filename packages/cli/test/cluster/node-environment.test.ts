/** The variables with which `up` and `chaos` start their nodes. */
import { execFileSync } from "node:child_process"
import { expect, it } from "@effect/vitest"
import * as NodeSpawn from "../../src/cluster/NodeSpawn.ts"

/**
 * The limit of the young generation in MiB, in a process of Node with these variables. V8 counts three
 * semi-spaces for it: the two halves, and one for large objects.
 */
const youngLimitWith = (given: Record<string, string>): number => {
  const oldLimit = 100
  const args = [`--max-old-space-size=${oldLimit}`, "--print", "v8.getHeapStatistics().heap_size_limit"]
  const env = NodeSpawn.environmentWith(given)
  return Number(execFileSync(process.execPath, args, { env, encoding: "utf8" })) / 2 ** 20 - oldLimit
}

it("a node has a small young generation, also beside other options of the user", () => {
  expect(youngLimitWith({})).toBe(3 * 8)
  expect(youngLimitWith({ NODE_OPTIONS: "--no-deprecation" })).toBe(3 * 8)
})

it("the user's settings have priority", () => {
  expect(youngLimitWith({ NODE_OPTIONS: "--max-semi-space-size=64" })).toBe(3 * 64)
  expect(NodeSpawn.environmentWith({ MALLOC_ARENA_MAX: "4" }).MALLOC_ARENA_MAX).toBe("4")
})
