/**
 * A _planted bug_ is a deliberate change at one place in one source file, which checks that our tests detect
 * such a bug (see README.md). This file defines how a bug is described, and applies the change to the file's
 * text. The files named `…Bugs.ts` list the bugs by topic.
 *
 * The _hunt_ (`pnpm hunt planted`) runs the simulator on the changed code, seed after seed, until a check
 * fails. For a bug that the simulator cannot detect, it runs an ordinary test instead, which must fail.
 */
import { readFileSync } from "node:fs"
import { fileURLToPath } from "node:url"
import type * as Plan from "@effect-raft/testing/internal/simulation/Plan"

export interface Bug {
  /** What the broken code does. The name also identifies the bug, for example in `PLANTED_BUG`. */
  readonly name: string
  /**
   * The rule that the bug breaks. Its source follows in parentheses: a section of the Raft paper or of
   * Ongaro's thesis, a page in docs/, or a module's documentation.
   */
  readonly claim: string
  /**
   * The package that contains `file`. Default: "core". For "storage-file", the simulated nodes use the real
   * write-ahead log, on simulated files.
   */
  readonly package?: "core" | "storage-file"
  /** The source file, below the package's `src/internal`. */
  readonly file: string
  /** The text to replace. It must occur in the file exactly once. */
  readonly find: string
  /**
   * The text with the bug. It must still pass the type check (see TypeCheck.ts), so some replacements use a
   * condition such as `index < 0` where `false` would be plainer.
   */
  readonly replace: string
  /**
   * The seed at which the hunt begins. Default: 1. This only saves time: if the seed no longer detects the
   * bug after a change of the code, the hunt continues with the following ones.
   */
  readonly seed?: number
  /** For a rare bug: changes the plan of each run so that the bug shows more often (see Aims.ts). */
  readonly aim?: (drawn: Plan.Plan) => Plan.Plan
  /**
   * Why the simulator cannot detect the bug. If this is set, the hunt runs `test` instead of the simulator.
   */
  readonly unseen?: string
  /** For an `unseen` bug: the test file that must fail, as the beginning of its path below `packages`. */
  readonly test?: string
  /** A part of the title of the test that must fail, so that the others in its file need not run. */
  readonly title?: string
}

/** The `file:` URL of the source file that a bug changes. */
export const sourceUrlOf = (bug: Bug): string =>
  new URL(`../../packages/${bug.package ?? "core"}/src/internal/${bug.file}`, import.meta.url).href

/**
 * Returns the text of the source file with the bug in it, and leaves the file as it is. Throws unless `find`
 * occurs exactly once, so that we notice when an edit of the source has outdated a bug.
 */
export const plant = (bug: Bug): string => {
  const text = readFileSync(fileURLToPath(sourceUrlOf(bug)), "utf8")
  const occurrences = text.split(bug.find).length - 1
  if (occurrences !== 1) {
    throw new Error(
      `The bug "${bug.name}" cannot be planted: what it replaces occurs ${occurrences} times in ${bug.file}, not once`
    )
  }
  // With a string instead of a function, `replace` would interpret patterns such as `$&`.
  return text.replace(bug.find, () => bug.replace)
}
