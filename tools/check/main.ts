/**
 * `pnpm check`: runs every check of the source that needs no tests, such as types, lint and format.
 *
 * It prints one line for each check, and the output of those that fail. A failure does not stop the remaining
 * checks, but the script then exits with 1.
 */
import { spawn } from "node:child_process"
import * as path from "node:path"
import { performance } from "node:perf_hooks"
import { stripVTControlCharacters } from "node:util"

/**
 * The checks run one after the other. "types" comes first, because "examples" and "packages" need its output.
 */
const checks: ReadonlyArray<{ readonly name: string; readonly command: string }> = [
  { name: "types", command: "tsc -b" },
  { name: "lint", command: "oxlint --type-aware --deny-warnings" },
  { name: "effect diagnostics", command: "node tools/check/effect-diagnostics.ts" },
  { name: "unused", command: "knip --no-config-hints" },
  { name: "examples", command: "node tools/check/examples.ts" },
  { name: "markdown", command: "node tools/check/markdown/main.ts" },
  { name: "test files", command: "node tools/check/test-files.ts" },
  { name: "path lengths", command: "node tools/check/path-lengths.ts" },
  { name: "packages", command: "node tools/check/packages.ts" },
  { name: "public names", command: "node tools/check/public-names.ts --check" },
  { name: "format", command: "node tools/check/format/main.ts --check" }
]

const root = path.resolve(import.meta.dirname, "../..")

// The commands find the workspace's tools first, and the same `node` that runs this script.
const binDirectories = [path.join(root, "node_modules/.bin"), path.dirname(process.execPath)]
const env = { ...process.env, PATH: [...binDirectories, process.env["PATH"]].join(path.delimiter) }

/**
 * Runs a shell command, and returns its exit code and everything that it printed. Colour codes are removed,
 * because some tools print them in CI even into a pipe.
 */
const run = (command: string): Promise<{ readonly code: number; readonly output: string }> =>
  new Promise((resolve) => {
    const child = spawn(command, { cwd: root, env, shell: true, stdio: ["ignore", "pipe", "pipe"] })
    let output = ""
    const collect = (chunk: Buffer): void => {
      output += chunk.toString()
    }
    child.stdout.on("data", collect)
    child.stderr.on("data", collect)
    child.on("error", (error) => resolve({ code: 1, output: error.message }))
    // The code is null if a signal ended the command.
    child.on("close", (code) => resolve({ code: code ?? 1, output: stripVTControlCharacters(output) }))
  })

let failed = 0
for (const { command, name } of checks) {
  const startedAt = performance.now()
  const { code, output } = await run(command)
  const seconds = ((performance.now() - startedAt) / 1000).toFixed(1)
  console.log(`${code === 0 ? "ok    " : "FAILED"} ${name} (${seconds} s)`)
  if (code === 0) continue
  failed += 1
  console.log(`$ ${command}\n${output.trimEnd()}\n`)
}
console.log(failed === 0 ? "All checks passed" : `${failed} of ${checks.length} checks failed`)
process.exitCode = failed === 0 ? 0 : 1
