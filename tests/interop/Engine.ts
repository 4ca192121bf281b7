/**
 * Builds images, and creates volumes and containers, for `images.containers.test.ts`. Each of them has a
 * random name, and is removed when its Scope closes.
 *
 * The _engine_ is Docker or Podman, whichever the variable `CONTAINER_ENGINE` names. Importing this module
 * throws if that engine does not work.
 */
import { spawnSync } from "node:child_process"
import { randomUUID } from "node:crypto"
import * as Effect from "effect/Effect"
import * as Command from "../support/Command.ts"

/** Returns the engine's command, after checking that it can be used. */
const findEngine = (): string => {
  if (process.platform !== "linux")
    throw new Error("The container tests need Linux, because their nodes use the network of the host")
  // `vitest.config.ts` runs these tests only if this variable is set.
  const name = process.env["CONTAINER_ENGINE"]!
  // Docker's client is often installed without a daemon, and `ps` needs both.
  const { error, status, stderr } = spawnSync(name, ["ps"], { encoding: "utf8" })
  if (status === 0) return name
  throw new Error(
    `CONTAINER_ENGINE must be docker or podman. Install it, or start its daemon.\n${name} ps: ${error?.message ?? stderr.trim()}`
  )
}

const engine = findEngine()
// The command `docker` may be a wrapper around Podman, so its name does not tell.
const isPodman = /podman/i.test(spawnSync(engine, ["--version"], { encoding: "utf8" }).stdout)

/**
 * Runs a command of the engine, and returns its output. If it fails, this dies with all that it has printed.
 */
const run = (...args: ReadonlyArray<string>) =>
  Effect.gen(function* () {
    const { ended, stderr, stdout } = yield* Command.startProgram(engine, args)
    const code = yield* ended
    if (code === 0) return stdout().trim()
    return yield* Effect.die(`${engine} ${args.join(" ")} exited with ${code}: ${stdout()}${stderr()}`)
  }).pipe(Effect.scoped)

const makeName = () => `effect-raft-test-${randomUUID()}`

/** Builds the Dockerfile in this directory, and returns the name of the image. */
export const buildImage = (directory: string) => {
  const name = makeName()
  // Podman's default image format would drop the Dockerfile's HEALTHCHECK.
  const format = isPodman ? ["--format=docker"] : []
  return Effect.acquireRelease(
    Effect.as(run("build", ...format, "--network=host", "--tag", name, directory), name),
    () => run("rmi", name)
  )
}

/** Creates an empty volume, and returns its name. */
export const makeVolume = Effect.acquireRelease(
  Effect.suspend(() => run("volume", "create", makeName())),
  (name) => run("volume", "rm", name)
)

export type Container = Effect.Success<ReturnType<typeof startContainer>>

/**
 * Starts a container on the host's network, with a read-only root, no capabilities and 512 MiB of memory.
 * `args` are further flags, then the image, and then its arguments.
 */
export const startContainer = Effect.fnUntraced(function* (args: ReadonlyArray<string>) {
  const name = makeName()
  const flags = ["--network=host", "--read-only", "--cap-drop=ALL", "--security-opt=no-new-privileges"]
  // Podman would add a writable /tmp, which a read-only container of Docker or Kubernetes does not have.
  if (isPodman) flags.push("--read-only-tmpfs=false")
  // Without this flag, Podman's `rm --force` would wait for the node to shut down gracefully.
  flags.push("--stop-timeout=0")
  yield* Effect.acquireRelease(run("create", "--name", name, "--memory=512m", ...flags, ...args), () =>
    // Reading the log puts it into the transcript, which `Command.scenario` prints if the test has failed.
    run("logs", name).pipe(Effect.ensuring(run("rm", "--force", name)))
  )

  /** Reads a field of the container's description, as JSON. */
  const inspect = (field: string) => run("inspect", "--format", `{{json .${field}}}`, name)
  const awaitExitCode = Effect.map(run("wait", name), Number)
  const exec = (...command: ReadonlyArray<string>) => run("exec", name, ...command)

  yield* run("start", name)
  return {
    /** Runs a command inside the container, and returns its output. */
    exec,
    /** Starts the container again after `stop` or `kill`. */
    start: run("start", name),
    /** Sends SIGTERM, and SIGKILL if the container still runs after 30 seconds. Returns the exit code. */
    stop: Effect.andThen(run("stop", "-t", "30", name), awaitExitCode),
    /** Sends SIGKILL. Returns the exit code. */
    kill: Effect.andThen(run("kill", name), awaitExitCode),
    isRunning: Effect.map(inspect("State.Running"), (running) => running === "true"),
    /**
     * Runs the image's HEALTHCHECK now, and dies if it fails. A test cannot wait for the engine to run it,
     * because Podman does that only on a host with systemd.
     */
    checkHealth: Effect.flatMap(inspect("Config.Healthcheck.Test"), (json) => {
      // The first element is the keyword "CMD".
      const command = (JSON.parse(json) as ReadonlyArray<string>).slice(1)
      return exec(...command)
    })
  }
})
