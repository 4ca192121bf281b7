/**
 * `fitToMemory` lowers a default limit on the memory that clients may use to at most a sixteenth of the
 * memory of the host or container.
 */
import { fitToMemory } from "../../src/internal/net/MemoryBudget.ts"
import { assert, it } from "@effect/vitest"

const mebibyte = 1024 * 1024
const defaultLimit = 256 * mebibyte

it("a container with 512 MiB lowers the limit to a sixteenth of that", () => {
  assert.strictEqual(fitToMemory(defaultLimit, 512 * mebibyte), 32 * mebibyte)
})

it("a host with 64 GiB keeps the default limit", () => {
  assert.strictEqual(fitToMemory(defaultLimit, 64 * 1024 * mebibyte), defaultLimit)
})
