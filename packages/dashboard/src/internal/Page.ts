/**
 * Provides the files of the dashboard's page, which `Site` serves.
 *
 * This module runs only in a checkout of the repository, where it builds the page in a child process. In the
 * published package, it is replaced by a generated module that has the same export and contains the built
 * files (see `tools/build/site.ts`). That way, an application's bundler includes them like any other code.
 */
import * as NodePath from "node:path"
import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import * as Stream from "effect/Stream"
import * as ChildProcess from "effect/process/ChildProcess"

/**
 * Builds the page, and returns the contents of its files in base64, by file name. Dies if the build fails.
 */
export const files = Effect.gen(function* () {
  const fs = yield* FileSystem.FileSystem
  const directory = yield* fs.makeTempDirectoryScoped({ prefix: "effect-raft-page-" })
  const script = NodePath.resolve(import.meta.dirname, "../../../../tools/build/dashboard.ts")
  const build = yield* ChildProcess.make(process.execPath, [script, directory])
  // Read the output while the build runs, so that a full pipe cannot block it.
  const { code, output } = yield* Effect.all(
    { code: build.exitCode, output: Stream.mkString(Stream.decodeText(build.all)) },
    { concurrency: "unbounded" }
  )
  if (code !== 0) return yield* Effect.die(new Error(`The dashboard page could not be built:\n${output}`))

  const contents: Record<string, string> = {}
  for (const name of yield* fs.readDirectory(directory)) {
    const bytes = yield* fs.readFile(NodePath.join(directory, name))
    contents[name] = Buffer.from(bytes).toString("base64")
  }
  return contents
}).pipe(Effect.scoped)
