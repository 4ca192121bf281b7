/**
 * The binary that our servers run: the bundled command, as one would install it, made anew from the sources
 * for each run of the bench; or the sources themselves, where a profile is to name their files.
 */
import * as Effect from "effect/Effect"
import * as NodeChildProcess from "node:child_process"
import * as NodePath from "node:path"
import type { Plugin } from "rolldown"
import { BenchFailed } from "../Scenario.ts"

const root = NodePath.resolve(import.meta.dirname, "../../../..")

/** How a process is started, before the command's own arguments. */
export interface Program {
  readonly command: string
  readonly args: ReadonlyArray<string>
}

/** The command as it stands in the sources. */
export const sources: Program = {
  command: process.execPath,
  args: [NodePath.join(root, "packages/cli/src/main.ts")]
}

/** Bundles the command of a checkout, as one would install it. */
export const bundle = (checkout: string): Effect.Effect<Program, BenchFailed> =>
  Effect.callback((resume) => {
    const directory = NodePath.resolve(checkout, "node_modules/.cache/bundle")
    const installed = { command: process.execPath, args: [NodePath.join(directory, "effect-raft")] }
    const child = NodeChildProcess.spawn(process.execPath, ["tools/build/bundle.ts", directory], {
      cwd: checkout,
      stdio: ["ignore", "ignore", "inherit"]
    })
    const failed = (detail: string) =>
      resume(Effect.fail(new BenchFailed({ message: `The command could not be bundled: ${detail}` })))
    child.once("error", (error) => failed(error.message))
    child.once("exit", (code) =>
      code === 0 ? resume(Effect.succeed(installed)) : failed(`tools/build/bundle.ts ended with ${code}`)
    )
  })

/** Bundles the command once in a process. */
export const bundled: Effect.Effect<Program, BenchFailed> = Effect.runSync(Effect.cached(bundle(root)))

/**
 * Bundles an application into a new folder of `directory`, as the template's `npm run build` does. Returns
 * the file to run.
 */
export const bundleApp = (input: string, directory: string) =>
  Effect.promise(async () => {
    const { build } = await import("rolldown")
    // The build tools are not part of this TypeScript project.
    const tool = new URL("../../../build/sqlite-programs.ts", import.meta.url).href
    const { sqlitePlugin } = (await import(tool)) as { readonly sqlitePlugin: Plugin }
    const dir = NodePath.join(directory, NodePath.parse(input).name)
    await build({
      input,
      platform: "node",
      plugins: [sqlitePlugin],
      // graphile-worker loads it only for a configuration file in TypeScript.
      external: ["typescript"],
      output: { dir, entryFileNames: "main.mjs", chunkFileNames: "[name]-[hash].mjs" }
    })
    return NodePath.join(dir, "main.mjs")
  }).pipe(Effect.uninterruptible)
