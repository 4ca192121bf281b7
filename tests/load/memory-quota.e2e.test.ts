/**
 * Tests that the memory quota stops an in-memory state machine from growing before its process runs out of
 * memory. Each test runs one real node in a child process with a small heap, and checks what that prints. If
 * the process crashes, `execFile` rejects, and the test fails.
 *
 * The programs are `FillHeap.ts`, in which the state has the heap to itself, and `ShareHeap.ts`, whose header
 * describes its scenarios.
 */
import { assert, it, onTestFinished } from "@effect/vitest"
import { Effect, Exit, Scope } from "effect"
import { execFile } from "node:child_process"
import { mkdtempSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { promisify } from "node:util"
import * as Ports from "@effect-raft/cli/cluster/Ports"

const smallHeapFlag = "--max-old-space-size=256"

/** The path of a data directory that is removed after the current test. */
const makeNodeDirectory = () => {
  const root = mkdtempSync(join(tmpdir(), "quota-"))
  onTestFinished(() => rmSync(root, { recursive: true }))
  return join(root, "node")
}

/** A free port that is reserved until the end of the current test. */
const reservePort = () => {
  const scope = Scope.makeUnsafe()
  onTestFinished(() => Effect.runPromise(Scope.close(scope, Exit.void)))
  return Effect.runPromise(Ports.reserve((base) => [base]).pipe(Scope.provide(scope)))
}

const runNode = (args: ReadonlyArray<string>, signal: AbortSignal) =>
  promisify(execFile)(process.execPath, args, { signal })

it.for(["text", "bytes"])(
  "a state of %s is stopped at the quota, can then be backed up, and grows again after a delete",
  { timeout: 180_000 },
  async (contentKind, { signal }) => {
    const program = join(import.meta.dirname, "FillHeap.ts")
    const { stderr, stdout } = await runNode(
      [smallHeapFlag, program, makeNodeDirectory(), contentKind],
      signal
    )
    // At least 100 notes must fit.
    assert.match(stdout, /^QuotaExceeded after \d{3,} notes$/m)
    assert.match(stdout, /^1 note after the alarm$/m)
    // The node requests garbage collections with an experimental function of Node.js, and hides its warning.
    assert.notInclude(stderr, "ExperimentalWarning")
  }
)

const atLeastTenNotes = /^[1-9]\d+ notes/m
const atMostOneNote = /^[01] notes/m

// Each case has a title, a scenario of `ShareHeap.ts`, and what the program must print.
it.for([
  [
    "by default, a large cache does not stop a small state, but the state is stopped when it grows",
    "cache",
    atLeastTenNotes
  ],
  ["a state that looks small, but keeps large strings alive, is stopped", "slices", atLeastTenNotes],
  ["if memoryQuotaBytes is set, a cache that exceeds it stops even a small state", "explicit", atMostOneNote],
  ["a state that grows while an upgrade keeps failing is stopped", "upgrade", /upgrade to version 1 failed/]
] as const)("%s", { timeout: 180_000 }, async ([, scenario, expectedOutput], { signal }) => {
  const directory = makeNodeDirectory()
  const port = await reservePort()
  const program = join(import.meta.dirname, "ShareHeap.ts")
  const args = ["--expose-gc", smallHeapFlag, program, directory, scenario, `${port}`]
  const { stderr, stdout } = await runNode(args, signal)
  assert.include(stdout, "notes, then QuotaExceeded")
  assert.match(stdout + stderr, expectedOutput)
})
