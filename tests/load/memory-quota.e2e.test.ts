import { assert, it, onTestFinished } from "@effect/vitest"
import { execFile } from "node:child_process"
import { mkdtempSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { promisify } from "node:util"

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
