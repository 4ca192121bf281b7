/**
 * Finds out which commit a benchmark measures. `Cli.ts` records it in each measurement, and the published
 * tables name it, so that a reader can tell how old a figure is, and can measure the same code again.
 */
import * as Effect from "effect/Effect"
import * as NodeChildProcess from "node:child_process"

/** Follows the hash if the checkout has changes that are not committed. */
const dirtySuffix = "-dirty"

/**
 * The files that can't change a result. Leaving them out lets you record one benchmark after another, and
 * publish each, without a commit in between.
 */
const ignoredPaths = [":(exclude)docs", ":(exclude)*.md"]

/** Returns what git prints, or `undefined` if git is missing or `checkout` is not a repository. */
const runGit = (checkout: string, args: ReadonlyArray<string>): Effect.Effect<string | undefined> =>
  Effect.callback((resume) => {
    NodeChildProcess.execFile("git", args, { cwd: checkout }, (error, output) =>
      resume(Effect.succeed(error === null ? output.trim() : undefined))
    )
  })

/** Returns the commit of a checkout, such as "85a80ca3c" or "85a80ca3c-dirty", or `undefined` without git. */
export const read = Effect.fnUntraced(function* (checkout: string): Effect.fn.Return<string | undefined> {
  const hash = yield* runGit(checkout, ["rev-parse", "--short=9", "HEAD"])
  const changes = yield* runGit(checkout, ["status", "--porcelain", "--", ...ignoredPaths])
  if (hash === undefined) return undefined
  return changes === "" ? hash : `${hash}${dirtySuffix}`
})

/** Whether somebody else could check out exactly the code that this result of `read` stands for. */
export const isReproducible = (commit: string | undefined): boolean =>
  commit !== undefined && !commit.endsWith(dirtySuffix)
