/**
 * Reads and appends to a file that has one measurement per line, as JSON. `pnpm bench --json FILE` writes
 * such files, and `pnpm docs:performance` makes the tables and charts of the docs from those in
 * `docs/measurements`.
 */
import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import * as NodePath from "node:path"
import { repositoryRoot } from "./cluster/Program.ts"
import * as Commit from "./Commit.ts"
import * as Measurement from "./Measurement.ts"
import { BenchFailed } from "./Scenario.ts"

/** The folder of the files from which the docs get their tables. */
export const publishedFolder = NodePath.join(repositoryRoot, "docs/measurements")

/** Fails if `file` is in `publishedFolder`, but its tables could not name the commit that is measured. */
export const requirePublishable = (
  file: string,
  commit: string | undefined
): Effect.Effect<void, BenchFailed> => {
  const isPublished = NodePath.dirname(NodePath.resolve(file)) === publishedFolder
  if (!isPublished || Commit.isReproducible(commit)) return Effect.void
  const problem =
    commit === undefined ? "git can't tell this checkout's commit" : "this checkout has uncommitted changes"
  return Effect.fail(
    new BenchFailed({
      message: `The tables from ${file} must name the commit that was measured, but ${problem}. Measure in a clean clone, or use a file in another folder`
    })
  )
}

/**
 * Returns all measurements in the file, or none if it does not exist. Fails with `BenchFailed` if the file
 * cannot be read, or has a line that is neither empty nor a measurement.
 */
export const read = Effect.fnUntraced(function* (file: string) {
  const text = yield* FileSystem.FileSystem.use((fs) => fs.readFileString(file)).pipe(
    Effect.catch(({ message, reason }) =>
      reason._tag === "NotFound"
        ? Effect.succeed("")
        : Effect.fail(new BenchFailed({ message: `${file} cannot be read (${message})` }))
    )
  )
  const measurements: Array<Measurement.Measurement> = []
  for (const [index, line] of text.split("\n").entries()) {
    if (line === "") continue
    const toFailure = () =>
      new BenchFailed({
        message: `Line ${index + 1} of ${file} is no measurement; expected the JSON that \`pnpm bench\` prints. Delete the line, or use another file`
      })
    measurements.push(yield* Effect.mapError(Measurement.decodeLine(line), toFailure))
  }
  return measurements
})

/** Appends the measurements, and creates the file if necessary. Fails with `BenchFailed` if it cannot. */
export const append = (file: string, measurements: ReadonlyArray<Measurement.Measurement>) => {
  const lines = measurements.map((measurement) => `${Measurement.encodeLine(measurement)}\n`).join("")
  return Effect.mapError(
    FileSystem.FileSystem.use((fs) => fs.writeFileString(file, lines, { flag: "a" })),
    ({ reason }) =>
      new BenchFailed({
        message: `${file} cannot be written (${reason._tag}); expected a file in a folder that exists, and to which you may write`
      })
  )
}
