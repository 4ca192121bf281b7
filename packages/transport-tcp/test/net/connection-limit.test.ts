/**
 * How many connections each port of a node accepts by default, depending on how many files its process may
 * open. Each connection counts as an open file, so even when all ports are full, some of the limit must
 * remain for the node's own files, such as its log.
 *
 * The kind "clients" applies to each of three ports: those for native clients, the HTTP API and etcd.
 */
import * as ConnectionLimit from "../../src/internal/net/ConnectionLimit.ts"
import { assert, describe, it } from "@effect/vitest"

/** An excerpt of `/proc/self/limits`, for a process that may open 128 files. */
const procLimits = `Limit                     Soft Limit           Hard Limit           Units
Max processes             7823                 7823                 processes
Max open files            128                  4096                 files
Max locked memory         67108864             67108864             bytes
`

describe("a process that may open few files", () => {
  it("keeps more than a quarter of them for its own use when the usual ports are full", () => {
    const limit = ConnectionLimit.limitIn(procLimits)
    assert.strictEqual(limit, 128)
    // The usual ports are those for the web, native clients, the HTTP API and peers. Their limits add up
    // to 90, which leaves 38 of the 128 files.
    const ports = ["web", "clients", "clients", "peers"] as const
    assert.deepStrictEqual(
      ports.map((port) => ConnectionLimit.maxConnections(port, limit)),
      [42, 16, 16, 16]
    )
  })

  it("keeps 64 of 1024 for its own use even when the ports for etcd and a workflow runner are full too", () => {
    const limit = 1024
    // Each port except the web server's may exceed its limit by an eighth, for connections that it is
    // closing.
    const closingFactor = 9 / 8
    let connections = ConnectionLimit.maxConnections("web", limit)
    for (const port of ["peers", "clients", "clients", "clients", "runners"] as const)
      connections += ConnectionLimit.maxConnections(port, limit) * closingFactor
    assert.isAtLeast(limit - connections, 64)
  })
})

describe("a process with a high limit or none", () => {
  it.each([
    ["a limit of a million files", 1_048_576],
    [
      "unlimited",
      ConnectionLimit.limitIn("Max open files            unlimited            unlimited            files")
    ],
    ["a system without /proc", ConnectionLimit.limitIn("")]
  ])("accepts a fixed maximum of connections at each port: %s", (_, limit) => {
    assert.strictEqual(ConnectionLimit.maxConnections("clients", limit), 10_000)
    assert.strictEqual(ConnectionLimit.maxConnections("peers", limit), 1024)
  })
})
