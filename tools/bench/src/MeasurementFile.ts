/**
 * A file with one measurement in each line: what `--json` writes, and what the documentation is made from.
 */
import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import * as Measurement from "./Measurement.ts"
import { BenchFailed } from "./Scenario.ts"

/** A file that does not exist has no measurements. */
export const read = Effect.fnUntraced(function* (file: string) {
  const text = yield* FileSystem.FileSystem.use((fs) => fs.readFileString(file)).pipe(
    Effect.catch(({ message, reason }) =>
      reason._tag === "NotFound"
        ? Effect.succeed("")
        : Effect.fail(new BenchFailed({ message: `${file} cannot be read (${message})` }))
    )
  )
  const measurements: Array<Measurement.Measurement> = []
  for (const [at, line] of text.split("\n").entries()) {
    if (line === "") continue
    const toFailure = () =>
      new BenchFailed({
        message: `Line ${at + 1} of ${file} is no measurement; expected the JSON that \`pnpm bench\` prints. Delete the line, or use another file`
      })
    measurements.push(yield* Effect.mapError(Measurement.decodeLine(line), toFailure))
  }
  return measurements
})

/** Creates the file if it does not exist. */
export const append = (file: string, measurements: ReadonlyArray<Measurement.Measurement>) => {
  const lines = measurements.map((one) => `${Measurement.encodeLine(one)}\n`).join("")
  return Effect.mapError(
    FileSystem.FileSystem.use((fs) => fs.writeFileString(file, lines, { flag: "a" })),
    ({ reason }) =>
      new BenchFailed({
        message: `${file} cannot be written (${reason._tag}); expected a file in a folder that exists, and to which you may write`
      })
  )
}
