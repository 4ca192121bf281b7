/**
 * Bundles a program that a test starts many times. From its sources, a node loads about a thousand modules,
 * which takes most of its start even with the compile cache. Bundling costs about as much as one such start.
 */
import * as Effect from "effect/Effect"
import * as NodePath from "node:path"
import { pathToFileURL } from "node:url"
import { build, type Plugin } from "rolldown"
import { temporaryDirectory } from "./Command.ts"

/**
 * Lets each module keep the location of its source, so that it still finds the files beside it, such as the
 * program of the SQL child process.
 */
const keepLocations: Plugin = {
  name: "keep-locations",
  transform: {
    filter: { code: /import\.meta\.(url|dirname)/ },
    handler: (code, path) =>
      code
        .replaceAll("import.meta.url", JSON.stringify(pathToFileURL(path).href))
        .replaceAll("import.meta.dirname", JSON.stringify(NodePath.dirname(path)))
  }
}

/** Returns the path of the bundle, which is removed when the Scope closes. It cannot use an archive in S3. */
export const bundle = Effect.fnUntraced(function* (program: string) {
  const directory = yield* temporaryDirectory
  yield* Effect.promise(() =>
    build({
      input: program,
      platform: "node",
      external: "@aws-sdk/client-s3",
      plugins: [keepLocations],
      output: { dir: directory, entryFileNames: "main.mjs", chunkFileNames: "[name].mjs", comments: false }
    })
  )
  return NodePath.join(directory, "main.mjs")
})
