/**
 * Starts a child process for long SQL. `node:sqlite` cannot interrupt a statement, and a thread cannot be stopped within one, but
 * a process can be killed.
 */
import { messageOf } from "@effect-raft/core/RaftError"
import * as Data from "effect/Data"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import type { Calls, Reply } from "./main.ts"
import * as Program from "./Program.ts"

/** The process could not be started, or has ended. */
export class ChildEnded extends Data.TaggedError("ChildEnded")<{ readonly message: string }> {}

/** A call has thrown in the child, which goes on running. `errcode` is SQLite's. */
export class CallFailed extends Data.TaggedError("CallFailed")<{
  readonly message: string
  readonly errcode: number | undefined
}> {}

export interface Child {
  /** Only one call may run at a time. Its interruption kills the process. */
  readonly call: <Name extends keyof Calls>(
    name: Name,
    ...request: Parameters<Calls[Name]>
  ) => Effect.Effect<ReturnType<Calls[Name]>, CallFailed | ChildEnded>
  readonly isRunning: () => boolean
}

/** The program is too long for a command line on Windows, so it comes as the first message. */
const bootstrap = 'process.once("message", (url) => import(url))'

/** What Node itself may need. The child gets neither the application's secrets nor its `NODE_OPTIONS`. */
const inherited = /^(LD_LIBRARY_PATH|DYLD_\w+|WINE\w*)$/

const spawn = () => {
  if (process.getBuiltinModule("node:sea").isSea())
    throw new Error("a single executable application cannot run another program")
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => inherited.test(name)))
  // The last argument is for the operator who lists the processes.
  return process
    .getBuiltinModule("node:child_process")
    .spawn(process.execPath, ["--no-warnings", "-e", bootstrap, "effect-raft-sql"], {
      stdio: ["pipe", "ignore", "pipe", "ipc"],
      serialization: "advanced",
      env: { ...env, ELECTRON_RUN_AS_NODE: "1" },
      windowsHide: true
    })
}

/** The process is killed when the Scope closes. It also ends when its parent does. */
export const start = Effect.fnUntraced(function* (priority: "Low" | "Normal") {
  const ended = yield* Deferred.make<never, ChildEnded>()
  let reply = yield* Deferred.make<Reply, ChildEnded>()
  let stderr = ""
  const end = (message: string): void => {
    const failure = Effect.fail(new ChildEnded({ message }))
    Deferred.doneUnsafe(ended, failure)
    Deferred.doneUnsafe(reply, failure)
  }
  const open = () => {
    const started = spawn()
    started.stderr?.on("data", (text: Buffer) => (stderr = (stderr + text.toString()).slice(-2000)))
    started.on("message", (message: Reply) => Deferred.doneUnsafe(reply, Effect.succeed(message)))
    // A process that exists may still hold its files, so only "close" ends it.
    started.on("error", ({ message }) => (started.pid === undefined ? end(message) : started.kill("SIGKILL")))
    return started.on("close", (code, signal) => {
      const said = /^\w*Error\b.{0,200}/m.exec(stderr)?.[0]
      end(`it has ended with ${signal ?? `the code ${code}`}${said === undefined ? "" : `: ${said}`}`)
    })
  }
  const kill = (started: ReturnType<typeof spawn>) =>
    Effect.suspend(() => {
      if (started.pid !== undefined) started.kill("SIGKILL")
      return Effect.exit(Deferred.await(ended))
    })
  const started = yield* Effect.acquireRelease(
    Effect.try({ try: open, catch: (cause) => new ChildEnded({ message: messageOf(cause) }) }),
    kill
  )
  if (started.pid === undefined) return yield* Deferred.await(ended)

  const send = (message: string | object) =>
    Effect.suspend(() => {
      if (Deferred.isDoneUnsafe(ended)) return Deferred.await(ended)
      reply = Deferred.makeUnsafe()
      started.send(message)
      return Deferred.await(reply)
    }).pipe(Effect.onInterrupt(() => kill(started)))

  const hello = yield* send(Program.url)
  // A package manager may have replaced the binary since this process started.
  if (!("value" in hello) || hello.value !== process.versions["sqlite"])
    return yield* new ChildEnded({
      message: `${process.execPath} now has a different version of SQLite; restart the node`
    })
  const os = process.getBuiltinModule("node:os")
  if (priority === "Low")
    yield* Effect.try(() => os.setPriority(started.pid!, Math.min(19, os.getPriority() + 10))).pipe(
      Effect.catch(({ cause }) =>
        Effect.logDebug(`The child process keeps its priority: ${messageOf(cause)}`)
      )
    )

  const child: Child = {
    call: (name, ...request) =>
      Effect.flatMap(send([name, ...request]), (answer) =>
        "error" in answer ? Effect.fail(new CallFailed(answer.error)) : Effect.succeed(answer.value as never)
      ),
    isRunning: () => !Deferred.isDoneUnsafe(ended)
  }
  return child
})
