/**
 * Creates the operating system's process for `Child`, and notices if it hangs at its start. The new process
 * runs the same Node as this one, with almost none of its environment, and waits for the URL of its program.
 */
import * as Effect from "effect/Effect"
import { stopwatch } from "../sql/Stopwatch.ts"

/**
 * The script with which the child process starts. The program's URL can contain the whole program, which is
 * too long for a command line on Windows. So the URL comes in the first message.
 */
const bootstrap = 'process.once("message", ([url]) => import(url))'

/**
 * By default, SIGUSR1 would make Node open a debugger. The last argument has no effect, but identifies the
 * process to an operator who lists the processes.
 */
const nodeArguments = ["--disable-sigusr1", "-e", bootstrap, "effect-raft-sql"]

/**
 * The environment variables that Node itself may need in order to start. The child process gets no others, so
 * it sees neither the application's secrets nor its `NODE_OPTIONS`.
 */
const inheritedVariables = /^(LD_LIBRARY_PATH|DYLD_\w+|WINE\w*)$/

/** Throws if the process cannot be created, unless Node reports that later, in an "error" event. */
export const spawn = () => {
  if (process.getBuiltinModule("node:sea").isSea())
    throw new Error("a single executable application cannot run another program")
  const env = Object.fromEntries(
    Object.entries(process.env).filter(([name]) => inheritedVariables.test(name))
  )
  return process.getBuiltinModule("node:child_process").spawn(findBinary(), nodeArguments, {
    argv0: process.execPath,
    // The deployment of a new release may have deleted this process's working directory.
    cwd: process.getBuiltinModule("node:path").parse(process.execPath).root,
    stdio: ["pipe", "pipe", "pipe", "ipc"],
    // Unlike JSON, this can send the bigints and blobs in statements and rows.
    serialization: "advanced",
    // If the binary is Electron, this variable makes it behave like Node.
    env: { ...env, ELECTRON_RUN_AS_NODE: "1" },
    windowsHide: true
  })
}

/**
 * The path of Node's binary. On Linux, `/proc/self/exe` is the binary that this process runs, even if a
 * deployment or a package manager has since replaced or deleted its file.
 */
const findBinary = (): string =>
  process.platform === "linux" && process.getBuiltinModule("node:fs").existsSync("/proc/self/exe")
    ? "/proc/self/exe"
    : process.execPath

/** The longest that a child process may take to start. */
const maxStartSeconds = 60

/** A starting child process that makes no progress for this long is considered to hang. */
const maxIdleSeconds = 5

/** `failIfStalled` counts a second only if at least this much real time has passed. */
const minRealMillisPerSecond = 900

/**
 * Fails if a starting process seems to hang, and never succeeds. Node hangs at its start if it cannot create
 * all of its threads. On Linux, we can tell that from a slow host, where the process still makes progress.
 * Elsewhere only `maxStartSeconds` applies.
 */
export const failIfStalled = Effect.fnUntraced(function* <E>(pid: number, makeError: () => E) {
  let idleSeconds = 0
  let previousUsage: string | undefined
  for (let seconds = 0; seconds < maxStartSeconds && idleSeconds < maxIdleSeconds; seconds++) {
    // A test may move Effect's clock much faster than real time, but the child process needs real time to
    // start. So this sleeps until the real clock has advanced too.
    const untilMillis = stopwatch.now() + minRealMillisPerSecond
    while (stopwatch.now() < untilMillis) yield* Effect.sleep("1 second")
    const usage = yield* Effect.orElseSucceed(readUsage(pid), () => undefined)
    const isIdle = usage !== undefined && usage === previousUsage
    idleSeconds = isIdle ? idleSeconds + 1 : 0
    previousUsage = usage
  }
  return yield* Effect.fail(makeError())
})

/** Linux's counters for a process, as a line of text that changes whenever it computes or reads a page. */
const readUsage = (pid: number) =>
  Effect.try(() => process.getBuiltinModule("node:fs").readFileSync(`/proc/${pid}/stat`, "utf8"))
