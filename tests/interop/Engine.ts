/**
 * Images, volumes and containers of Docker or Podman. Each has a random name, and is removed with its scope.
 */
import { spawnSync } from "node:child_process"
import { randomUUID } from "node:crypto"
import * as Effect from "effect/Effect"
import * as Command from "../support/Command.ts"

const findEngine = (): string => {
  if (process.platform !== "linux")
    throw new Error("The container tests need Linux, because their nodes use the network of the host")
  // `vitest.config.ts` runs these tests only if it is set.
  const name = process.env["CONTAINER_ENGINE"]!
  // Docker's client is often installed without a daemon, and `ps` needs both.
  const { error, status, stderr } = spawnSync(name, ["ps"], { encoding: "utf8" })
  if (status === 0) return name
  throw new Error(
    `CONTAINER_ENGINE must be docker or podman. Install it, or start its daemon.\n${name} ps: ${error?.message ?? stderr.trim()}`
  )
}

const engine = findEngine()
const isPodman = /podman/i.test(spawnSync(engine, ["--version"], { encoding: "utf8" }).stdout)

/** Succeeds with the standard output of the engine's command, or fails with all that it has printed. */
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
  // Podman's own format has no HEALTHCHECK.
  const format = isPodman ? ["--format=docker"] : []
  return Effect.acquireRelease(
    Effect.as(run("build", ...format, "--network=host", "--tag", name, directory), name),
    () => run("rmi", name)
  )
}

export const makeVolume = Effect.acquireRelease(
  Effect.suspend(() => run("volume", "create", makeName())),
  (name) => run("volume", "rm", name)
)

export type Container = Effect.Success<ReturnType<typeof startContainer>>

/**
 * Starts a container with the restrictions of the guides. `args` are further flags, the image and its
 * arguments.
 */
export const startContainer = Effect.fnUntraced(function* (args: ReadonlyArray<string>) {
  const name = makeName()
  const flags = ["--network=host", "--read-only", "--cap-drop=ALL", "--security-opt=no-new-privileges"]
  // Podman would add a writable /tmp, which a read-only container of Docker or Kubernetes does not have.
  if (isPodman) flags.push("--read-only-tmpfs=false")
  // Podman's `rm --force` would wait for a node to drain.
  flags.push("--stop-timeout=0")
  yield* Effect.acquireRelease(run("create", "--name", name, "--memory=512m", ...flags, ...args), () =>
    // `Command.scenario` prints the log if the test has failed.
    run("logs", name).pipe(Effect.ensuring(run("rm", "--force", name)))
  )
  const inspect = (field: string) => run("inspect", "--format", `{{json .${field}}}`, name)
  const exitCode = Effect.map(run("wait", name), Number)
  const exec = (...command: ReadonlyArray<string>) => run("exec", name, ...command)
  yield* run("start", name)
  return {
    exec,
    start: run("start", name),
    /** Sends SIGTERM, and SIGKILL after the grace period of deploy.md. Returns the exit code. */
    stop: Effect.andThen(run("stop", "-t", "30", name), exitCode),
    kill: Effect.andThen(run("kill", name), exitCode),
    isRunning: Effect.map(inspect("State.Running"), (running) => running === "true"),
    /** Runs the image's HEALTHCHECK now. Podman schedules it only on a machine with systemd. */
    checkHealth: Effect.flatMap(inspect("Config.Healthcheck.Test"), (test) =>
      exec(...(JSON.parse(test) as ReadonlyArray<string>).slice(1))
    )
  }
})
