/**
 * The files of the page, in base64 by their names. In a checkout they are built at the first request, in a
 * process of its own. The published package has a module with their contents in place of this one (see
 * tools/build/site.ts), so that an application's bundler includes them.
 */
import * as NodePath from "node:path"
import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import * as Stream from "effect/Stream"
import * as ChildProcess from "effect/process/ChildProcess"

export const files = Effect.gen(function* () {
  const fs = yield* FileSystem.FileSystem
  const directory = yield* fs.makeTempDirectoryScoped({ prefix: "effect-raft-page-" })
  const script = NodePath.resolve(import.meta.dirname, "../../../../tools/build/dashboard.ts")
  const build = yield* ChildProcess.make(process.execPath, [script, directory])
  const { code, output } = yield* Effect.all(
    { code: build.exitCode, output: Stream.mkString(Stream.decodeText(build.all)) },
    { concurrency: "unbounded" }
  )
  if (code !== 0) return yield* Effect.die(new Error(`The dashboard page could not be built:\n${output}`))
  const contents: Record<string, string> = {}
  for (const name of yield* fs.readDirectory(directory))
    contents[name] = Buffer.from(yield* fs.readFile(NodePath.join(directory, name))).toString("base64")
  return contents
}).pipe(Effect.scoped)
