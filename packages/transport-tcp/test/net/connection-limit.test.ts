/** How many connections a node accepts, depending on how many files its process may open. */
import * as ConnectionLimit from "../../src/internal/net/ConnectionLimit.ts"
import { assert, describe, it } from "@effect/vitest"

const limits = `Limit                     Soft Limit           Hard Limit           Units
Max processes             7823                 7823                 processes
Max open files            128                  4096                 files
Max locked memory         67108864             67108864             bytes
`

describe("a process that may open few files", () => {
  it("keeps more than a quarter of them for its own use when the usual listeners are full", () => {
    const limit = ConnectionLimit.limitIn(limits)
    assert.strictEqual(limit, 128)
    const ports = ["web", "clients", "clients", "peers"] as const
    assert.deepStrictEqual(
      ports.map((port) => ConnectionLimit.maxConnections(port, limit)),
      [42, 16, 16, 16]
    )
  })

  it("keeps some even with etcd's port and a runner, and an eighth more connections that are closing", () => {
    const ports = ["peers", "clients", "clients", "clients", "runners"] as const
    const open = ports.reduce(
      (sum, port) => sum + (ConnectionLimit.maxConnections(port, 1024) * 9) / 8,
      ConnectionLimit.maxConnections("web", 1024)
    )
    assert.isAtLeast(1024 - open, 64)
  })
})

describe("a process with a high limit or none", () => {
  it.each([
    ["a high one", 1_048_576],
    [
      "unlimited",
      ConnectionLimit.limitIn("Max open files            unlimited            unlimited            files")
    ],
    ["a system without the file", ConnectionLimit.limitIn("")]
  ])("accepts as many connections as a node can serve: %s", (_, limit) => {
    assert.strictEqual(ConnectionLimit.maxConnections("clients", limit), 10_000)
    assert.strictEqual(ConnectionLimit.maxConnections("peers", limit), 1024)
  })
})
