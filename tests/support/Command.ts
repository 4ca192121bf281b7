/**
 * Runs the `effect-raft` CLI, or another program, as a real child process, and gives a test its output and
 * exit code. Each process belongs to a Scope, and is killed when that closes.
 *
 * The output of all processes also goes into a _transcript_. A test that is declared with `scenario` prints
 * the transcript if it fails.
 */
import * as Ports from "@effect-raft/cli/cluster/Ports"
import { it } from "@effect/vitest"
import * as NodeServices from "@effect/platform-node/NodeServices"
import * as Cause from "effect/Cause"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as NodeChildProcess from "node:child_process"
import * as NodeFs from "node:fs"
import * as NodeOs from "node:os"
import * as NodePath from "node:path"
import { checked } from "./Checked.ts"

/** The root of the repository. */
export const root = NodePath.resolve(import.meta.dirname, "../..")

/** The entry point of the CLI's sources. */
export const mainModule = NodePath.join(root, "packages/cli/src/main.ts")

/**
 * The CLI as a single file, which starts much faster than the sources. tools/vitest/Bundle.ts builds it
 * before the tests. In a Vitest project without that step, this is the entry point of the sources.
 */
export const bundle = process.env["TEST_BUNDLE"] ?? mainModule

/**
 * Every process gets this directory as `NODE_COMPILE_CACHE`. Without the cache, stripping types and compiling
 * take half of a program's start.
 */
const compileCache = NodePath.join(root, "node_modules/.cache/compiled")

/** A process that a test has started. */
export interface Running {
  readonly pid: number
  /** What it has written so far. */
  readonly stdout: () => string
  readonly stderr: () => string
  /** Sends a signal, unless the process has already ended. */
  readonly kill: (signal: NodeJS.Signals) => void
  /** Waits until the process has ended. Returns its exit code, or the name of the signal that killed it. */
  readonly ended: Effect.Effect<number | string>
  /**
   * Waits until the standard output, from its beginning, has a match. Fails if the process ends without one.
   */
  readonly waitForOutput: (pattern: RegExp) => Effect.Effect<RegExpExecArray, Error>
}

/** The result of a process that has run to its end. */
export interface Ended {
  /** The exit code, or the name of the signal that killed the process. */
  readonly code: number | string
  readonly stdout: string
  readonly stderr: string
}

/** What the processes have printed, and the test's notes. Each `scenario` begins with an empty one. */
let transcript: Array<string> = []

/**
 * Declares a test with the real clock, Node's services and a Scope. If it fails, it prints the transcript.
 */
export const scenario = <E>(
  name: string,
  test: () => Effect.Effect<void, E, Scope.Scope | NodeServices.NodeServices>,
  timeoutMillis?: number
) =>
  it.live(
    name,
    () =>
      Effect.sync(() => {
        transcript = []
      }).pipe(
        Effect.andThen(test()),
        Effect.scoped,
        Effect.provide(NodeServices.layer),
        Effect.onError((cause) => Console.error(`${transcript.join("")}\n${Cause.pretty(cause)}`))
      ),
    timeoutMillis
  )

/** Changes what is started, and how. */
export interface StartOptions {
  /** The script that Node runs. Default: the CLI. */
  readonly program?: string
  /** The path of the Node binary. Default: the one that runs the test. */
  readonly node?: string
  /**
   * A module that Node imports before the program. The CLI then runs from its sources instead of the bundle,
   * so that this module can replace some of its modules.
   */
  readonly preload?: string
  /** Environment variables, in addition to those of the test's process. */
  readonly env?: Readonly<Record<string, string>>
  /**
   * The `sh` script that starts the process. In it, `"$@"` is the whole command line, beginning with Node.
   * Default: `exec "$@"`.
   */
  readonly shell?: string
  /** Starts a new process group without a terminal. `kill` then sends its signal to the whole group. */
  readonly detached?: boolean
}

/**
 * Starts the CLI, and kills it when the Scope closes. Its standard input consists of `input`, and then ends.
 */
export const start = (
  args: ReadonlyArray<string>,
  input = "",
  options: StartOptions = {}
): Effect.Effect<Running, never, Scope.Scope> =>
  Effect.acquireRelease(
    Effect.sync(() => launch(args, input, options)),
    (running) =>
      Effect.suspend(() => {
        running.kill("SIGKILL")
        return running.ended
      })
  )

/** Starts the executable at `path` directly, without Node. */
export const startProgram = (
  path: string,
  args: ReadonlyArray<string>,
  env: Readonly<Record<string, string>> = {},
  input = ""
) =>
  // `shift 2` drops Node and the CLI's path, with which `launch` begins the command line.
  start(args, input, { shell: 'shift 2 && exec "$PROGRAM" "$@"', env: { ...env, PROGRAM: path } })

/**
 * Starts a script with Node, with `directory` as its working directory. The path `program` is relative to the
 * root of the repository.
 */
export const startExample = (
  directory: string,
  program: string,
  args: ReadonlyArray<string>,
  env: StartOptions["env"] = {}
) =>
  start(args, "", {
    program: NodePath.join(root, program),
    shell: 'cd "$DIRECTORY" && exec "$@"',
    env: { ...env, DIRECTORY: directory }
  })

/**
 * Runs the CLI to its end. If the exit code is not 0, the test must read `code`, or it fails (see
 * Checked.ts).
 */
export const run = (
  args: ReadonlyArray<string>,
  input?: string,
  options?: StartOptions
): Effect.Effect<Ended> =>
  start(args, input, options).pipe(
    Effect.flatMap((running) =>
      Effect.map(running.ended, (code) => ({ code, stdout: running.stdout(), stderr: running.stderr() }))
    ),
    Effect.map((ended) => checked(args, ended, ended.stderr)),
    Effect.scoped
  )

/** Spawns the process, and collects its output. The caller has to kill it. */
const launch = (
  args: ReadonlyArray<string>,
  input: string,
  {
    detached = false,
    env = {},
    node = process.execPath,
    preload,
    program = preload === undefined ? bundle : mainModule,
    shell = 'exec "$@"'
  }: StartOptions
): Running => {
  const nodeFlags = preload === undefined ? [] : ["--import", preload]
  const command = [node, ...nodeFlags, program, ...args]
  const child = NodeChildProcess.spawn("sh", ["-c", shell, "sh", ...command], {
    detached,
    stdio: "pipe",
    env: { ...process.env, NODE_COMPILE_CACHE: compileCache, ...env }
  })
  // Writing the input fails if the process exits without reading it, which it is free to do.
  child.stdin.on("error", () => undefined)
  child.stdin.end(input)

  const output = { stdout: "", stderr: "" }
  // Each is called after new output, and when the process ends.
  const listeners = new Set<() => void>()
  // Undefined until the process has ended and all of its output has been read.
  let code: number | string | undefined
  const label = `${args[0]} ${child.pid}`
  for (const stream of ["stdout", "stderr"] as const) {
    child[stream].setEncoding("utf8").on("data", (text: string) => {
      output[stream] += text
      // Put the label in front of each line that isn't empty.
      transcript.push(text.replaceAll(/^(?=.)/gm, `${label} | `))
      for (const listener of listeners) listener()
    })
  }
  child.on("close", (exitCode, signal) => {
    code = exitCode ?? signal ?? "?"
    transcript.push(`${label} ended: ${code}\n`)
    for (const listener of listeners) listener()
  })

  /** Calls `check` now and after each change, until it returns an Effect, which is then the result. */
  const waitFor = <A, E>(check: () => Effect.Effect<A, E> | undefined): Effect.Effect<A, E> =>
    Effect.callback((resume) => {
      const listener = () => {
        const result = check()
        if (result === undefined) return
        listeners.delete(listener)
        resume(result)
      }
      listeners.add(listener)
      listener()
      return Effect.sync(() => listeners.delete(listener))
    })

  return {
    pid: child.pid ?? 0,
    stdout: () => output.stdout,
    stderr: () => output.stderr,
    kill: (signal) => {
      if (code !== undefined) return
      // A negative pid addresses the process group.
      if (detached && child.exitCode === null) process.kill(-child.pid!, signal)
      else child.kill(signal)
    },
    ended: waitFor(() => (code === undefined ? undefined : Effect.succeed(code))),
    waitForOutput: (pattern) =>
      waitFor(() => {
        const match = pattern.exec(output.stdout)
        if (match !== null) return Effect.succeed(match)
        if (code === undefined) return undefined
        return Effect.fail(new Error(`${label} ended (${code}) without ${pattern}`))
      })
  }
}

/** Adds a line to the transcript, so that a test that times out shows how far it has come. */
export const note = (text: string): Effect.Effect<void> =>
  Effect.sync(() => {
    transcript.push(`test | ${text}\n`)
  })

const pollIntervalMillis = 20

/**
 * Polls until a condition holds. The only time limit is that of the test. If the wait is interrupted, as by
 * that timeout, it adds the caller's stack to the transcript, to show what the test was waiting for.
 */
export const until = <E, R>(condition: Effect.Effect<boolean, E, R>): Effect.Effect<void, E, R> => {
  const callSite = new Error("interrupted while waiting for a condition")
  return Effect.repeat(Effect.delay(condition, pollIntervalMillis), { until: (holds) => holds }).pipe(
    Effect.asVoid,
    Effect.onInterrupt(() => note(String(callSite.stack)))
  )
}

/** A directory that is removed with the scope. */
export const temporaryDirectory = Effect.acquireRelease(
  Effect.sync(() => NodeFs.mkdtempSync(NodePath.join(NodeOs.tmpdir(), "effect-raft-test-"))),
  (path) => Effect.sync(() => NodeFs.rmSync(path, { recursive: true, force: true }))
)

/** Free addresses for three nodes, which no other test gets until the scope closes. */
export const addresses = Ports.reserve((base) => [base + 1, base + 2, base + 3]).pipe(
  Effect.map((base) => ({
    n1: `127.0.0.1:${base + 1}`,
    n2: `127.0.0.1:${base + 2}`,
    n3: `127.0.0.1:${base + 3}`
  })),
  Effect.orDie
)
