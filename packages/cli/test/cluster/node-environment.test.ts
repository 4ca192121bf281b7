/**
 * The environment variables with which `up` and `chaos` tune the memory of their nodes. To see that a
 * variable takes effect, the tests start a real process of Node with it, and ask V8 for its heap limit.
 */
import { execFileSync } from "node:child_process"
import { expect, it } from "@effect/vitest"
import * as NodeSpawn from "../../src/cluster/NodeSpawn.ts"

/** V8's young generation is as large as three semi-spaces: its two halves, and a space for large objects. */
const semiSpaces = 3

/** The `--max-semi-space-size` that `environmentWith` sets. */
const defaultSemiSpaceMiB = 8

/** The size limit of V8's young generation in a node, if the user has set these variables. */
const youngLimitMiB = (userVariables: Record<string, string>): number => {
  // V8 reports only the limit of the whole heap. So we fix that of the old generation, and subtract it.
  const oldLimitMiB = 100
  const args = [`--max-old-space-size=${oldLimitMiB}`, "--print", "v8.getHeapStatistics().heap_size_limit"]
  const env = NodeSpawn.environmentWith(userVariables)
  const heapLimitBytes = Number(execFileSync(process.execPath, args, { env, encoding: "utf8" }))
  return heapLimitBytes / 2 ** 20 - oldLimitMiB
}

it("a node gets a small young generation, even if the user has set unrelated NODE_OPTIONS", () => {
  expect(youngLimitMiB({})).toBe(semiSpaces * defaultSemiSpaceMiB)
  expect(youngLimitMiB({ NODE_OPTIONS: "--no-deprecation" })).toBe(semiSpaces * defaultSemiSpaceMiB)
})

it("the user's own semi-space size and MALLOC_ARENA_MAX override the defaults", () => {
  expect(youngLimitMiB({ NODE_OPTIONS: "--max-semi-space-size=64" })).toBe(semiSpaces * 64)
  expect(NodeSpawn.environmentWith({ MALLOC_ARENA_MAX: "4" }).MALLOC_ARENA_MAX).toBe("4")
})
