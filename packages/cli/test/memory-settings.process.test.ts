/**
 * The restart with which `serve` gives itself its memory settings. Most tests run
 * `support/ReportSettings.ts`, which starts much faster than a node.
 */
import { describe, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { spawnSync } from "node:child_process"
import { readFileSync } from "node:fs"
import * as NodePath from "node:path"
import { scenario } from "../../../tests/support/Command.ts"
import * as Serving from "../../../tests/support/Serving.ts"

const program = NodePath.join(import.meta.dirname, "support/ReportSettings.ts")
const oldSpace = "--initial-old-space-size=128"
const semiSpace = "--max-semi-space-size=8"

/** Runs a script of Bash, in which `$0` is Node and `$1` the program, and returns the program's report. */
const reportOf = (script: string, input = ""): unknown => {
  // The script runs without the variables of this process, which may include `NODE_OPTIONS`.
  const env = { PATH: process.env["PATH"] }
  const ended = spawnSync("bash", ["-c", script, process.execPath, program], { env, input, encoding: "utf8" })
  expect(ended.status, ended.stderr).toBe(0)
  return JSON.parse(ended.stdout)
}

describe.runIf(process.platform === "linux")("the memory settings", () => {
  scenario("are those of a plain `serve`, in the process that was started", () =>
    Effect.gen(function* () {
      const [spec] = yield* Serving.nodeSpecs(1)
      const node = yield* Serving.serveWith(spec!, [], {})
      expect(readFileSync(`/proc/${node.pid}/cmdline`, "utf8").split("\0")).toContain(oldSpace)
    })
  )

  it("are added to an unrelated flag, and leave no variable for children", () => {
    expect(reportOf('"$0" --no-deprecation "$1"')).toEqual({
      flags: [oldSpace, semiSpace, "--no-deprecation"],
      arenaLimit: "1",
      variablesOfChildren: []
    })
  })

  it("yield to the user's variables", () => {
    expect(reportOf('MALLOC_ARENA_MAX=4 NODE_OPTIONS=--max_semi_space_size=64 "$0" "$1"')).toEqual({
      flags: [oldSpace],
      arenaLimit: "4",
      variablesOfChildren: ["MALLOC_ARENA_MAX", "NODE_OPTIONS"]
    })
  })

  it("yield to the user's flags", () => {
    const flags = [semiSpace, "--initial-old-space-size=64"]
    expect(reportOf('"$0" --initial-old-space-size=64 "$1"')).toMatchObject({ flags })
  })

  it("don't make V8 abort if the user has limited both the heap and its old generation", () => {
    const report = reportOf('"$0" --max-heap-size=400 --max-old-space-size=300 "$1"')
    expect(report).toHaveProperty("flags", [oldSpace, "--max-heap-size=400", "--max-old-space-size=300"])
  })

  it.for([
    ["a file", '3<"$1"', readFileSync(program, "utf8")],
    ["a pipe", "3< <(printf secret)", "secret"],
    // Node connects the standard input of a child with a socket.
    ["a socket", "3<&0", "input"]
  ])("are left out if the restart would close %s", ([, redirection, contents]) => {
    expect(reportOf(`"$0" "$1" 3 ${redirection}`, "input")).toMatchObject({ flags: [], contents })
  })

  it("are applied beside `/dev/null`, and beside a descriptor with a high number, which survives", () => {
    const report = reportOf('"$0" "$1" 63 3</dev/null 63< <(printf secret)')
    expect(report).toMatchObject({ flags: [oldSpace, semiSpace], contents: "secret" })
  })

  it("are left out under a debugger", () => {
    expect(reportOf('NODE_OPTIONS=--inspect=127.0.0.1:0 "$0" "$1"')).toMatchObject({ flags: [] })
  })

  it("are left out if Node was started through the dynamic loader", () => {
    const loader = `"$(ldd "$0" | grep -o '/[^ ]*/ld[^ /]*\\.so[^ ]*' | tail -1)"`
    expect(reportOf(`${loader} "$0" "$1"`)).toMatchObject({ flags: [] })
  })

  it("are left out if `execve` fails, and the program still runs", () => {
    const moveNode = `NODE_OPTIONS="--import=data:text/javascript,process.execPath='/missing'"`
    expect(reportOf(`${moveNode} "$0" "$1"`)).toMatchObject({ flags: [] })
  })
})
