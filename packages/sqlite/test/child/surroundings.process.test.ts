/**
 * Tests that the worker threads and child processes of a SQL machine are not disturbed by their surroundings:
 *
 * - Node and instrumentation libraries send messages of their own over the same channels.
 * - A terminal or systemd sends its signals to the whole process group.
 * - They are started on demand, so a deployment may have deleted the application's folder by then.
 *
 * The threads, processes and signals are real. The tests emit the foreign messages and a thread's failures as
 * events.
 */
import { expect, it, onTestFinished, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { execFile } from "node:child_process"
import * as fs from "node:fs"
import * as NodePath from "node:path"
import { promisify } from "node:util"
import type { Worker } from "node:worker_threads"
import * as Child from "../../src/internal/child/Child.ts"
import * as Thread from "../../src/internal/files/Thread.ts"
import { temporaryDirectory } from "../support/Files.ts"

/** Messages that are not the reply to the current call. The third is like those of `node --watch`. */
const strayMessages = [null, "text", { "watch:require": ["a.js"] }, { id: -1, value: "of another call" }]

/** Opens a `Thread` with an empty database, and also returns Node's `Worker` behind it. */
const openThread = Effect.gen(function* () {
  const started = new Promise<Worker>((resolve) => process.once("worker", resolve))
  const thread = yield* Thread.open(":memory:")
  return { thread, worker: yield* Effect.promise(() => started) }
})

/**
 * Starts a `Child`, and also returns Node's process object behind it. The tests use `closeSnapshot` as a call
 * that does nothing, and returns `undefined`.
 */
const startChild = Effect.gen(function* () {
  const spawn = vi.spyOn(process.getBuiltinModule("node:child_process"), "spawn")
  onTestFinished(() => spawn.mockRestore())
  const child = yield* Child.start
  const [result] = spawn.mock.results
  if (result?.type !== "return") throw new Error("no process was started")
  return { child, subprocess: result.value }
})

/** Begins `call`, runs `disturb` while its reply is outstanding, and returns the call's result. */
const whileCalling = <A, E>(call: Effect.Effect<A, E>, disturb: () => void) =>
  Effect.map(Effect.all([call, Effect.sync(disturb)], { concurrency: 2 }), ([answer]) => answer)

it.live("a thread's messages that are not replies are ignored, and its calls get their own replies", () =>
  Effect.gen(function* () {
    const { thread, worker } = yield* openThread
    const disturb = () => strayMessages.forEach((message) => worker.emit("message", message))
    expect(yield* whileCalling(thread.get("SELECT 1 AS n"), disturb)).toEqual({ n: 1 })
    expect(yield* thread.get("SELECT 2 AS n")).toEqual({ n: 2 })
  })
)

it.live.each([
  { event: "error", cause: undefined },
  // 11 is SQLITE_CORRUPT, which would mean damage if it came from a statement.
  { event: "error", cause: { errcode: 11 } },
  { event: "messageerror", cause: new Error("cannot be cloned") },
  { event: "exit", cause: 1 }
])(
  "a thread's event $event with $cause fails the integrity check, and is not reported as a damaged database",
  ({ cause, event }) =>
    Effect.gen(function* () {
      const { thread, worker } = yield* openThread
      const error = yield* whileCalling(Effect.flip(thread.findDamage), () => worker.emit(event, cause))
      expect(error.reason._tag).toBe("IoFailed")
      expect(error.message).toContain("a worker thread has failed")
    })
)

it.live("a child process's messages that are not replies are ignored", () =>
  Effect.gen(function* () {
    const { child, subprocess } = yield* startChild
    const disturb = () => strayMessages.forEach((message) => subprocess.emit("message", message))
    expect(yield* whileCalling(child.call("closeSnapshot"), disturb)).toBeUndefined()
  })
)

it.live.runIf(process.platform !== "win32")(
  "a child process survives the signals that are meant for the node, and has SIGUSR1's debugger disabled",
  () =>
    Effect.gen(function* () {
      const { child, subprocess } = yield* startChild
      for (const signal of ["SIGUSR1", "SIGUSR2", "SIGHUP", "SIGINT", "SIGTERM"] as const)
        subprocess.kill(signal)
      // This call would fail if the process had ended.
      yield* child.call("closeSnapshot")
      // The flag also covers the time before the program has added its listeners.
      expect(subprocess.spawnargs).toContain("--disable-sigusr1")
    })
)

it.live.runIf(process.platform !== "win32")(
  "a child process has the same scheduling priority as the node",
  () =>
    Effect.gen(function* () {
      const { subprocess } = yield* startChild
      const os = process.getBuiltinModule("node:os")
      expect(os.getPriority(subprocess.pid)).toBe(os.getPriority())
    })
)

/** The URL of a module as a string literal, for an import in a program that runs outside the workspace. */
const urlOf = (specifier: string) => JSON.stringify(import.meta.resolve(specifier))

it.live.runIf(process.platform === "linux")(
  "threads and child processes still start after the working directory, a preloaded module and Node's binary are deleted",
  () =>
    Effect.gen(function* () {
      const release = NodePath.join(yield* temporaryDirectory, "release")
      const binary = NodePath.join(release, "node")
      const preload = NodePath.join(release, "preload.cjs")
      // The program runs in the folder `release`, and deletes it. Then it uses a child process and a thread.
      const program = `
        import * as Effect from ${urlOf("effect/Effect")}
        import * as Child from ${urlOf("../../src/internal/child/Child.ts")}
        import * as Thread from ${urlOf("../../src/internal/files/Thread.ts")}
        process.getBuiltinModule("node:fs").rmSync(process.cwd(), { recursive: true })
        await Effect.runPromise(Effect.scoped(Effect.gen(function* () {
          yield* (yield* Child.start).call("closeSnapshot")
          console.log((yield* (yield* Thread.open(":memory:")).get("SELECT 'started' AS text")).text)
        })))`
      fs.mkdirSync(release)
      fs.writeFileSync(preload, "")
      fs.copyFileSync(process.execPath, binary)
      const { stdout } = yield* Effect.promise((signal) =>
        promisify(execFile)(binary, ["--input-type=module", "-e", program], {
          cwd: release,
          env: { ...process.env, NODE_OPTIONS: `--require "${preload}"` },
          signal
        })
      )
      expect(stdout.trim()).toBe("started")
    })
)
