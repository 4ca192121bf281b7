/**
 * Gives the process of `effect-raft serve` the memory settings that suit a node
 * (docs/decisions/start-and-memory.md). Node and the C library read them only at their start, so `main.ts`
 * restarts the process before it loads the program. `execve` keeps the process id and the standard streams,
 * so a supervisor notices nothing.
 *
 * The settings only make a node faster. If a restart is impossible or would lose something, the process runs
 * as it was started.
 */
import * as NodeFs from "node:fs"

/** Our flags for V8. Each is left out if the user has given a flag that sizes the same part of the heap. */
const heapFlags = [
  // With a smaller heap, large values cause several full collections a second.
  { flag: "--initial-old-space-size=128", overriddenBy: /--initial-(old-space|heap)-size/ },
  // V8 would enlarge the young generation under load, which is wasted because few of a node's objects
  // survive.
  { flag: "--max-semi-space-size=8", overriddenBy: /--(m(in|ax)-semi-space|max-heap)-size/ }
]

/** The variable that tells the restarted process that `MALLOC_ARENA_MAX` is ours, and not the user's. */
const addedArenaLimit = "EFFECT_RAFT_ADDED_MALLOC_ARENA_MAX"

/**
 * Restarts the process with our settings, and then does not return. It returns in the restarted process,
 * where no flag is missing.
 *
 * Call it before adding listeners for signals that matter. A signal that Node has caught for a listener would
 * be lost in the restart, whereas without one it ends the process, as it does at any other early moment.
 */
export const apply = (): void => {
  const { argv, argv0, env, execArgv, execPath } = process
  if (env[addedArenaLimit] !== undefined) {
    // The C library has read the limit by now. A child, such as a credential helper, must not inherit it.
    delete env["MALLOC_ARENA_MAX"]
    delete env[addedArenaLimit]
  }

  // V8 accepts underscores in place of hyphens.
  const givenFlags = [env["NODE_OPTIONS"], ...execArgv].join(" ").replaceAll("_", "-")
  const missingFlags = heapFlags.flatMap(({ flag, overriddenBy }) =>
    overriddenBy.test(givenFlags) ? [] : flag
  )
  if (missingFlags.length === 0) return

  // With a single malloc arena for all threads, a node starts faster.
  const addedVariables = "MALLOC_ARENA_MAX" in env ? {} : { MALLOC_ARENA_MAX: "1", [addedArenaLimit]: "1" }
  const args = [argv0, ...missingFlags, ...execArgv, ...argv.slice(1)]
  try {
    if (canRestart()) process.execve?.(execPath, args, { ...env, ...addedVariables })
  } catch (error) {
    // A sandbox may forbid `execve`, or hide the descriptors.
    process.emitWarning(`effect-raft runs without ${missingFlags.join(" ")}: ${String(error)}`)
  }
}

/** Matches `ld-linux-x86-64.so.2`, `ld-musl-aarch64.so.1`, `ld64.so.2` and the like. */
const dynamicLoaderPath = /\/ld[^/]*\.so[\d.]*$/

const canRestart = (): boolean => {
  const isNode = !("bun" in process.versions || "deno" in process.versions)
  // Node's permission model may forbid the restart, and only Linux describes a process's descriptors.
  if (!isNode || process.permission !== undefined || !NodeFs.existsSync("/proc/self/fdinfo")) return false
  // After `ld.so node …`, `execPath` names the dynamic loader, which would refuse Node's flags and exit.
  if (dynamicLoaderPath.test(process.execPath)) return false
  // Node has already removed the variable that names a process manager's IPC channel.
  return process.send === undefined && !wouldLoseDescriptor()
}

/** Linux's `O_CLOEXEC`, which marks a descriptor that `execve` closes. */
const closeOnExec = 0o2000000

/**
 * Whether a restart would close a descriptor that the new process would not open again, such as a password
 * file behind `/dev/fd/3`, the lock of `flock`, or a debugger's socket. Node marks the inherited descriptors
 * with low numbers as close-on-exec, so that mark does not tell them from its own.
 */
const wouldLoseDescriptor = (): boolean => {
  const closed = listDescriptors().filter(({ flags }) => (flags & closeOnExec) !== 0)
  const isWriter = ({ flags }: Descriptor): boolean => (flags & NodeFs.constants.O_WRONLY) !== 0
  // An event loop has descriptors for polling, and holds both ends of the pipes with which it wakes itself.
  const belongsToEventLoop = (one: Descriptor): boolean =>
    /^anon_inode:\[(eventpoll|eventfd|io_uring)\]$/.test(one.target) ||
    (one.target.startsWith("pipe:") &&
      closed.some((other) => other.target === one.target && isWriter(other) !== isWriter(one)))
  // Some shells leak a descriptor of `/dev/null`, with which nothing can be lost.
  return !closed.every((one) => belongsToEventLoop(one) || one.target === "/dev/null")
}

interface Descriptor {
  /** The path of a file, or a name such as `pipe:[4711]`. */
  readonly target: string
  readonly flags: number
}

/** The open descriptors of this process, apart from the standard streams. */
const listDescriptors = (): ReadonlyArray<Descriptor> =>
  NodeFs.readdirSync("/proc/self/fdinfo")
    // The list includes the descriptor with which it was read, which is closed by now.
    .filter((name) => Number(name) > 2 && NodeFs.existsSync(`/proc/self/fdinfo/${name}`))
    .map((name) => {
      const info = NodeFs.readFileSync(`/proc/self/fdinfo/${name}`, "utf8")
      const flags = Number.parseInt(/^flags:\s*(\d+)/m.exec(info)![1]!, 8)
      return { target: NodeFs.readlinkSync(`/proc/self/fd/${name}`), flags }
    })
