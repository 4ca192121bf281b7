import { assert, it, onTestFinished } from "@effect/vitest"
import { Effect, Exit, Scope } from "effect"
import { execFile } from "node:child_process"
import { mkdtempSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { promisify } from "node:util"
import * as Ports from "@effect-raft/cli/cluster/Ports"

it.for(["text", "bytes"])(
  "a state of %s that outgrows a small heap is refused, can be backed up, and grows again after a delete",
  { timeout: 180_000 },
  async (kind, { signal }) => {
    const root = mkdtempSync(join(tmpdir(), "quota-"))
    onTestFinished(() => rmSync(root, { recursive: true }))
    const args = [
      "--max-old-space-size=256",
      join(import.meta.dirname, "FillHeap.ts"),
      join(root, "node"),
      kind
    ]
    const { stderr, stdout } = await promisify(execFile)(process.execPath, args, { signal })
    assert.match(stdout, /^QuotaExceeded after \d{3,} notes$/m)
    assert.match(stdout, /^1 note after the alarm$/m)
    assert.notInclude(stderr, "ExperimentalWarning")
  }
)

it.for([
  ["beside a large cache, a small state works, and a growing one is stopped", "cache", /^[1-9]\d+ notes/m],
  ["a small state that retains large strings is stopped", "slices", /^[1-9]\d+ notes/m],
  ["with memoryQuotaBytes, a large cache stops even a small state", "explicit", /^[01] notes/m],
  ["a state that grows while an upgrade keeps failing is stopped", "upgrade", /upgrade to version 1 failed/]
] as const)("%s", { timeout: 180_000 }, async ([, kind, expected], { signal }) => {
  const root = mkdtempSync(join(tmpdir(), "quota-"))
  onTestFinished(() => rmSync(root, { recursive: true }))
  const scope = Scope.makeUnsafe()
  onTestFinished(() => Effect.runPromise(Scope.close(scope, Exit.void)))
  const port = await Effect.runPromise(Ports.reserve((base) => [base]).pipe(Scope.provide(scope)))
  const script = join(import.meta.dirname, "ShareHeap.ts")
  const args = ["--expose-gc", "--max-old-space-size=256", script, join(root, "node"), kind, `${port}`]
  const { stderr, stdout } = await promisify(execFile)(process.execPath, args, { signal })
  assert.include(stdout, "notes, then QuotaExceeded")
  assert.match(stdout + stderr, expected)
})
