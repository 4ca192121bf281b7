/** A planted bug: a change at one place in one source file, to test which checks detect it. */
import { readFileSync } from "node:fs"
import { fileURLToPath } from "node:url"
import type * as Plan from "@effect-raft/testing/internal/simulation/Plan"

export interface Bug {
  /** What the broken code does. */
  readonly name: string
  /** The rule that it breaks, and its source: sections of the Raft paper, of the thesis, or of docs/. */
  readonly claim: string
  /** The package that it is in. The core unless told; the write-ahead log is hunted on itself. */
  readonly package?: "archive" | "core" | "kv" | "node" | "sqlite" | "storage-file" | "web"
  /** The source file, below the package's `src/internal`. */
  readonly file: string
  /** Stands in the file exactly once. */
  readonly find: string
  readonly replace: string
  /**
   * The state machine that is simulated, if it is not `Shelf`. Only `Shelf`, `Alarms` and `Chain` take an
   * `aim`.
   */
  readonly machine?:
    | "Leases"
    | "Alarms"
    | "Chain"
    | "Agenda"
    | "Journals"
    | "SqlJournals"
    | "Autopilot"
    | "OverloadedStore"
    | "SlowLinks"
  /** Whether the nodes keep their state in simulated files. */
  readonly withDatabase?: true
  /**
   * The seed at which the hunt begins; default 1. Only a hint: after a change of the code a later one may
   * detect it.
   */
  readonly seed?: number
  /** For a rare bug: turns a drawn plan into one that triggers it more often. */
  readonly aim?: (drawn: Plan.Plan) => Plan.Plan
  /** Why the simulator cannot detect the bug. Then `test` must. */
  readonly unseen?: string
  /** The beginning of the path, below `packages`, of the tests that must fail with an `unseen` bug. */
  readonly test?: string
  /** A part of the title of the test that must fail, so that the others in its file need not run. */
  readonly title?: string
}

/** The address of the file that a bug is in. */
export const addressOf = (bug: Bug): string =>
  new URL(`../../packages/${bug.package ?? "core"}/src/internal/${bug.file}`, import.meta.url).href

/** The file's text with the bug in it. The code moves on: a bug that no longer fits says so. */
export const plant = (bug: Bug): string => {
  const text = readFileSync(fileURLToPath(addressOf(bug)), "utf8")
  const found = text.split(bug.find).length - 1
  if (found !== 1) {
    throw new Error(
      `The bug "${bug.name}" cannot be planted: what it replaces occurs ${found} times in ${bug.file}, not once`
    )
  }
  return text.replace(bug.find, () => bug.replace)
}
