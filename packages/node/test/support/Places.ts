/** Free ports and a temporary directory for the nodes of a test. */
import * as Effect from "effect/Effect"
import { mkdtempSync, rmSync } from "node:fs"
import { createServer } from "node:net"
import { tmpdir } from "node:os"
import { join } from "node:path"

/** Below the range of outgoing connections, which may take a port between this test and its use. */
let nextPort = 10_100 + Math.floor(Math.random() * 20_000)

const freePort: Effect.Effect<number> = Effect.callback((resume) => {
  const port = nextPort++
  const server = createServer().once("error", () => resume(freePort))
  server.listen(port, "127.0.0.1", () => server.close(() => resume(Effect.succeed(port))))
})

export const addresses = Effect.map(Effect.all([freePort, freePort, freePort]), ([a, b, c]) => ({
  n1: `127.0.0.1:${a}`,
  n2: `127.0.0.1:${b}`,
  n3: `127.0.0.1:${c}`
}))

export const temporaryDirectory = Effect.acquireRelease(
  Effect.sync(() => mkdtempSync(join(tmpdir(), "effect-raft-"))),
  (path) => Effect.sync(() => rmSync(path, { recursive: true, force: true }))
)
