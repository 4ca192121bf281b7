/**
 * Running the real `effect-raft` command, as a user would: its exit code, its output, its processes.
 * Everything that is started belongs to a scope and is killed with it, by its own pid.
 *
 * The output of the processes is collected, and `scenario` prints it when a test fails.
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

export const root = NodePath.resolve(import.meta.dirname, "../..")

export const mainModule = NodePath.join(root, "packages/cli/src/main.ts")
/**
 * See tools/vitest/Bundle.ts. Tests with a `preload` get the sources, because it may replace their modules.
 */
export const bundle = process.env["TEST_BUNDLE"] ?? mainModule

/** Compiling Effect takes a third of each start. */
export const compileCache = NodePath.join(root, "node_modules/.cache/compiled")

/** A running `effect-raft`. */
export interface Running {
  readonly pid: number
  /** What it has written so far. */
  readonly stdout: () => string
  readonly stderr: () => string
  readonly kill: (signal: NodeJS.Signals) => void
  /** Its exit code, or the signal that killed it. */
  readonly ended: Effect.Effect<number | string>
  /** Waits for text on standard output; fails if the process exits before. */
  readonly waitForOutput: (pattern: RegExp) => Effect.Effect<RegExpExecArray, Error>
}

export interface Ended {
  readonly code: number | string
  readonly stdout: string
  readonly stderr: string
}

let transcript: Array<string> = []

/** A test with real time and real processes. */
export const scenario = <E>(
  name: string,
  test: () => Effect.Effect<void, E, Scope.Scope | NodeServices.NodeServices>,
  timeoutMillis?: number
) =>
  it.live(
    name,
    () =>
      Effect.sync(() => (transcript = [])).pipe(
        Effect.andThen(test()),
        Effect.scoped,
        Effect.provide(NodeServices.layer),
        Effect.onError((cause) => Console.error(`${transcript.join("")}\n${Cause.pretty(cause)}`))
      ),
    timeoutMillis
  )

/** How the command is started, if not simply as `effect-raft`. */
export interface StartOptions {
  /** The program, if it is not that of the sources. */
  readonly program?: string
  /** The binary of Node, if it is not that of the test. */
  readonly node?: string
  /** A module that is loaded before the command's own. */
  readonly preload?: string
  readonly env?: Readonly<Record<string, string>>
  /** What a shell does with the command, which is `"$@"` there. */
  readonly shell?: string
  /** Starts a process group without a terminal, and sends signals to all of it. */
  readonly detached?: boolean
}

/** Starts the command. Standard input is what is given, and then ends; without it, it is empty. */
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

/** Starts a program that is not written for Node. */
export const startProgram = (
  path: string,
  args: ReadonlyArray<string>,
  env: Readonly<Record<string, string>> = {},
  input = ""
) =>
  // The shell gets Node and the command's module first.
  start(args, input, { shell: 'shift 2 && exec "$PROGRAM" "$@"', env: { ...env, PROGRAM: path } })

/** Starts a program in this directory. Its path begins at the root of the repository. */
export const startExample = (
  directory: string,
  program: string,
  args: ReadonlyArray<string>,
  env: StartOptions["env"] = {}
) =>
  start(args, "", {
    program: NodePath.join(root, program),
    shell: 'cd "$DIRECTORY" && exec "$@"',
    env: { ...env, DIRECTORY: directory, NODE_COMPILE_CACHE: compileCache }
  })

/** Runs the command to its end. The test fails if it does not read an exit code other than 0. */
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
  const before = preload === undefined ? [] : ["--import", preload]
  const command = [node, ...before, program, ...args]
  const child = NodeChildProcess.spawn("sh", ["-c", shell, "sh", ...command], {
    detached,
    stdio: "pipe",
    env: { ...process.env, ...env }
  })
  child.stdin.on("error", () => undefined)
  child.stdin.end(input)
  const output = { stdout: "", stderr: "" }
  const listeners = new Set<() => void>()
  let code: number | string | undefined
  const label = `${args[0]} ${child.pid}`
  for (const stream of ["stdout", "stderr"] as const) {
    child[stream].setEncoding("utf8").on("data", (text: string) => {
      output[stream] += text
      transcript.push(text.replaceAll(/^(?=.)/gm, `${label} | `))
      for (const listener of listeners) listener()
    })
  }
  child.on("close", (exitCode, signal) => {
    code = exitCode ?? signal ?? "?"
    transcript.push(`${label} ended: ${code}\n`)
    for (const listener of listeners) listener()
  })
  const when = <A, E>(look: () => Effect.Effect<A, E> | undefined): Effect.Effect<A, E> =>
    Effect.callback((resume) => {
      const listener = () => {
        const found = look()
        if (found === undefined) return
        listeners.delete(listener)
        resume(found)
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
      if (detached && child.exitCode === null) process.kill(-child.pid!, signal)
      else child.kill(signal)
    },
    ended: when(() => (code === undefined ? undefined : Effect.succeed(code))),
    waitForOutput: (pattern) =>
      when(() => {
        const match = pattern.exec(output.stdout)
        if (match !== null) return Effect.succeed(match)
        return code === undefined
          ? undefined
          : Effect.fail(new Error(`${label} ended (${code}) without ${pattern}`))
      })
  }
}

/** Adds a line to the output that a failed test prints, so that a timeout shows how far the test has come. */
export const note = (text: string): Effect.Effect<void> =>
  Effect.sync(() => void transcript.push(`test | ${text}\n`))

/**
 * Waits until a condition holds. There is no time limit except that of the test, which then prints where it
 * has waited.
 */
export const until = <E, R>(condition: Effect.Effect<boolean, E, R>): Effect.Effect<void, E, R> => {
  const callSite = new Error("interrupted while waiting for a condition")
  return Effect.repeat(Effect.delay(condition, 20), { until: (holds) => holds }).pipe(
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
