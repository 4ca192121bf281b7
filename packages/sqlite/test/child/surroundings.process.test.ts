/**
 * Threads and child processes start late and share their process with others. Neither may change what they
 * answer.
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

const strays = [null, "text", { "watch:require": ["a.js"] }, { id: -1, value: "of another call" }]

const openThread = Effect.gen(function* () {
  const started = new Promise<Worker>((resolve) => process.once("worker", resolve))
  const thread = yield* Thread.open(":memory:")
  return { thread, worker: yield* Effect.promise(() => started) }
})

const startChild = Effect.gen(function* () {
  const spawn = vi.spyOn(process.getBuiltinModule("node:child_process"), "spawn")
  onTestFinished(() => spawn.mockRestore())
  const child = yield* Child.start
  const [result] = spawn.mock.results
  if (result?.type !== "return") throw new Error("no process was started")
  return { child, started: result.value }
})

const whileCalling = <A, E>(call: Effect.Effect<A, E>, disturb: () => void) =>
  Effect.map(Effect.all([call, Effect.sync(disturb)], { concurrency: 2 }), ([answer]) => answer)

it.live("a message from a thread that is no reply is ignored", () =>
  Effect.gen(function* () {
    const { thread, worker } = yield* openThread
    const disturb = () => strays.forEach((stray) => worker.emit("message", stray))
    expect(yield* whileCalling(thread.get("SELECT 1 AS n"), disturb)).toEqual({ n: 1 })
    expect(yield* thread.get("SELECT 2 AS n")).toEqual({ n: 2 })
  })
)

it.live.each([
  { event: "error", cause: undefined },
  { event: "error", cause: { errcode: 11 } },
  { event: "messageerror", cause: new Error("cannot be cloned") },
  { event: "exit", cause: 1 }
])("a thread's $event with $cause is not reported as damage", ({ cause, event }) =>
  Effect.gen(function* () {
    const { thread, worker } = yield* openThread
    const error = yield* whileCalling(Effect.flip(thread.findDamage), () => worker.emit(event, cause))
    expect(error.reason._tag).toBe("IoFailed")
    expect(error.message).toContain("a worker thread has failed")
  })
)

it.live("a message from a child that is no reply is ignored", () =>
  Effect.gen(function* () {
    const { child, started } = yield* startChild
    const disturb = () => strays.forEach((stray) => started.emit("message", stray))
    expect(yield* whileCalling(child.call("closeSnapshot"), disturb)).toBeUndefined()
  })
)

it.live.runIf(process.platform !== "win32")(
  "signals for the node neither end its child nor open a debugger there, and the child has the node's priority",
  () =>
    Effect.gen(function* () {
      const { child, started } = yield* startChild
      for (const signal of ["SIGUSR1", "SIGUSR2", "SIGHUP", "SIGINT", "SIGTERM"] as const)
        started.kill(signal)
      yield* child.call("closeSnapshot")
      // The flag also covers the time before the program has added its listeners.
      expect(started.spawnargs).toContain("--disable-sigusr1")
      const os = process.getBuiltinModule("node:os")
      expect(os.getPriority(started.pid)).toBe(os.getPriority())
    })
)

const urlOf = (specifier: string) => JSON.stringify(import.meta.resolve(specifier))

it.live.runIf(process.platform === "linux")(
  "threads and children start after the folder with the working directory, a preload and Node itself was deleted",
  () =>
    Effect.gen(function* () {
      const release = NodePath.join(yield* temporaryDirectory, "release")
      const [binary, preload] = [NodePath.join(release, "node"), NodePath.join(release, "preload.cjs")]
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
