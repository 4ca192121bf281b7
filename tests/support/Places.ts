/** Free ports and a temporary directory for the nodes of a test. */
import * as Effect from "effect/Effect"
import { mkdtempSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import * as Ports from "@effect-raft/cli/cluster/Ports"

export const addresses = Ports.reserve((base) => [base + 1, base + 2, base + 3]).pipe(
  Effect.map((base) => ({
    n1: `127.0.0.1:${base + 1}`,
    n2: `127.0.0.1:${base + 2}`,
    n3: `127.0.0.1:${base + 3}`
  })),
  Effect.orDie
)

export const temporaryDirectory = Effect.acquireRelease(
  Effect.sync(() => mkdtempSync(join(tmpdir(), "effect-raft-"))),
  (path) => Effect.sync(() => rmSync(path, { recursive: true, force: true }))
)
