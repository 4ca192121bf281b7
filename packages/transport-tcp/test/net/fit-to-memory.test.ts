/** The limits for the memory of clients on machines and in containers of different sizes. */
import { fitToMemory } from "../../src/internal/net/MemoryBudget.ts"
import { assert, it } from "@effect/vitest"

const mebibyte = 1024 * 1024

it.each([
  ["a container with 512 MiB", 512, 32],
  ["a machine with 64 GiB", 65_536, 256]
])("%s", (_, availableMebibytes, expectedMebibytes) => {
  const limit = fitToMemory(256 * mebibyte, availableMebibytes * mebibyte)
  assert.strictEqual(limit, expectedMebibytes * mebibyte)
})
