/**
 * Builds the programs that our servers run in a benchmark. Normally that is the `effect-raft` CLI, freshly
 * bundled from the sources, so that the benchmark measures what a user would install. For a CPU profile it is
 * the unbundled sources, so that the profile names their files. Scenarios that need a server of their own
 * bundle it with `bundleApp`.
 */
import * as Effect from "effect/Effect"
import * as NodeChildProcess from "node:child_process"
import * as NodePath from "node:path"
import type { Plugin } from "rolldown"
import { BenchFailed } from "../Scenario.ts"

export const repositoryRoot = NodePath.resolve(import.meta.dirname, "../../../..")

/**
 * The start of a command line that runs the CLI. The caller appends the CLI's own arguments, such as `serve`.
 */
export interface Program {
  readonly command: string
  readonly args: ReadonlyArray<string>
}

/** The CLI of this checkout, run directly from its TypeScript sources. */
export const sources: Program = {
  command: process.execPath,
  args: [NodePath.join(repositoryRoot, "packages/cli/src/main.ts")]
}

/** Bundles the CLI of a checkout with that checkout's own build script, into its `node_modules/.cache`. */
export const bundle = (checkout: string): Effect.Effect<Program, BenchFailed> =>
  Effect.callback((resume) => {
    const directory = NodePath.resolve(checkout, "node_modules/.cache/bundle")
    const program = { command: process.execPath, args: [NodePath.join(directory, "effect-raft")] }
    const child = NodeChildProcess.spawn(process.execPath, ["tools/build/bundle.ts", directory], {
      cwd: checkout,
      stdio: ["ignore", "ignore", "inherit"]
    })
    const fail = (detail: string) =>
      resume(Effect.fail(new BenchFailed({ message: `The command could not be bundled: ${detail}` })))
    child.once("error", (error) => fail(error.message))
    child.once("exit", (code) =>
      code === 0 ? resume(Effect.succeed(program)) : fail(`tools/build/bundle.ts ended with ${code}`)
    )
  })

/** The bundled CLI of this checkout. It is built at the first use, and reused for the rest of the process. */
export const bundled: Effect.Effect<Program, BenchFailed> = Effect.runSync(
  Effect.cached(bundle(repositoryRoot))
)

/**
 * Bundles the application whose entry file is `input`, as `npm run build` does in our application template.
 * The bundle goes into a folder of `directory` that is named after that file. Returns the path of the file to
 * run. The build cannot be cancelled, so an interruption waits for it to finish.
 */
export const bundleApp = (input: string, directory: string) =>
  Effect.promise(async () => {
    const { build } = await import("rolldown")
    // `tools/build` is not part of this TypeScript project, so import it by a URL that the compiler ignores.
    const pluginUrl = new URL("../../../build/sqlite-programs.ts", import.meta.url).href
    const { sqlitePlugin } = (await import(pluginUrl)) as { readonly sqlitePlugin: Plugin }
    const dir = NodePath.join(directory, NodePath.parse(input).name)
    await build({
      input,
      platform: "node",
      plugins: [sqlitePlugin],
      // graphile-worker, the job queue in the comparison with PostgreSQL, imports `typescript`. It does so
      // only to read a configuration file in TypeScript, so the bundle can do without it.
      external: ["typescript"],
      output: {
        dir,
        entryFileNames: "main.mjs",
        chunkFileNames: "[name]-[hash].mjs",
        comments: { jsdoc: false }
      }
    })
    return NodePath.join(dir, "main.mjs")
  }).pipe(Effect.uninterruptible)
