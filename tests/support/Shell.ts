/**
 * Runs the shell blocks of a page in bash, as a reader who pastes them. Only this differs:
 *
 * - The directory is temporary, the ports from 7000 on are free ones, and the machines 10.0.0.x are loopback
 *   addresses.
 * - `effect-raft` is the bundle, also after `npx` or `pnpm`.
 * - `serve` and `up` get a long election timeout, so that a busy machine causes no election.
 * - A command that runs until it is stopped gets its own process, as in another terminal.
 */
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Command from "./Command.ts"
import * as Examples from "./Examples.ts"
import { blocksOf, linesOf } from "./ShellBlocks.ts"

/** The blocks of a page that are not marked, in order. The test fails if it does not take all of them. */
export const page = Effect.fnUntraced(function* (file: string) {
  const left = blocksOf(file).flatMap(({ code, isMarked }) => (isMarked ? [] : [code]))
  yield* Effect.addFinalizer((exit) =>
    Effect.sync(() => {
      if (Exit.isSuccess(exit)) expect(left, `run these blocks of ${file}, or mark them`).toEqual([])
    })
  )
  return {
    next: () => {
      expect(left, `the next block of ${file}`).not.toEqual([])
      return left.shift()!
    }
  }
})

/** The commands that run until they are stopped, and what each prints when the next one may begin. */
const endless = [
  { command: /^effect-raft serve /, ready: / ready: / },
  { command: /^effect-raft up /, ready: /leader n\d/ },
  { command: /^curl -N /, ready: /\S/ },
  { command: /^node (\S+\.ts|.* bundle\/main\.mjs)/, ready: /^/ }
]

const prelude = `
set -euo pipefail
etcdctl() { command etcdctl --command-timeout=30s --dial-timeout=30s "$@"; }
`

/** curl exits with 22 after a status from 400 on. */
const curlrc = "silent\nshow-error\nfail\n"

/** The address that stands for 10.0.0.n. macOS needs an alias for each, see .github/workflows/ci.yml. */
const hostOf = (n: number | string) => `127.10.0.${n}`

/** What `...` stands for after `serve`. */
export const singleNode =
  "--node-id n1 --directory data/n1 --listen 127.0.0.1:7001 --http 127.0.0.1:7101 --member n1=127.0.0.1:7001"

export const kill = (processes: ReadonlyArray<Command.Running>, signal: NodeJS.Signals = "SIGKILL") =>
  Effect.suspend(() => {
    for (const process of processes) process.kill(signal)
    return Effect.forEach(processes, ({ ended }) => ended, { discard: true })
  })

/** A shell in a directory with these examples. `programs` are directories for its PATH. */
export const open = Effect.fnUntraced(function* (
  examples: ReadonlyArray<string> = [],
  programs: ReadonlyArray<string> = []
) {
  const installed = yield* Examples.install(examples)
  NodeFs.writeFileSync(NodePath.join(installed.directory, ".curlrc"), curlrc)
  const path = [
    ...[process.execPath, Command.bundle].map((program) => NodePath.dirname(program)),
    ...[...programs, process.env["PATH"]]
  ]
  const env = {
    CURL_HOME: installed.directory,
    DIRECTORY: installed.directory,
    EFFECT_RAFT_ENDPOINT: installed.url(1),
    NODE_COMPILE_CACHE: Command.compileCache,
    PATH: path.join(NodePath.delimiter),
    no_proxy: "*"
  }
  const bash = (script: string, input: string, detached: boolean) =>
    Command.start(["bash"], input, {
      shell: 'cd "$DIRECTORY" && exec bash -c "$SCRIPT"',
      env: { ...env, SCRIPT: script },
      detached
    })
  const localized = (code: string) =>
    installed.withFreePorts(
      code
        .replaceAll(/\b(npx|pnpm) effect-raft\b/g, "effect-raft")
        .replaceAll(/^effect-raft up\b/gm, "$& --base-port 7000")
        .replaceAll(/^effect-raft (up|serve)\b/gm, "$& --election-timeout 2000")
        .replaceAll(/\b10\.0\.0\.(\d)/g, (_, n: string) => hostOf(n))
    )

  /**
   * Fails unless all commands exit with 0. Returns their output, and the processes that still run. `input`
   * answers prompts.
   */
  const paste = Effect.fnUntraced(function* (code: string, input: string = "") {
    const started: Array<Command.Running> = []
    const waiting: Array<string> = []
    let output = ""
    const runWaiting = Effect.gen(function* () {
      const script = waiting.splice(0).join("\n")
      if (script.trim() === "") return
      const { ended, stderr, stdout } = yield* bash(prelude + script, input, true)
      expect(yield* ended, `${script}\n${stderr()}`).toBe(0)
      output += stdout()
    })
    for (const line of linesOf(localized(code))) {
      const ready = endless.find(({ command }) => command.test(line))?.ready
      if (ready === undefined) {
        waiting.push(line)
        continue
      }
      yield* runWaiting
      const running = yield* bash(`exec ${line.replace(/ &$/, "")}`, "", false)
      // The kill at the end of the scope would leave its own processes running.
      if (/ up |main\.ts/.test(line)) yield* Effect.addFinalizer(() => kill([running], "SIGTERM"))
      started.push(running)
      yield* running.waitForOutput(ready)
    }
    yield* runWaiting
    return { output, started }
  })
  return { ...installed, localized, paste }
})
