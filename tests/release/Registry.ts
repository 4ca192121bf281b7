/**
 * A local npm registry, and the shell of a user who knows only that registry. Other people's packages come
 * from the registry that npm is configured with, which is never asked for ours.
 */
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import * as Ports from "@effect-raft/cli/cluster/Ports"
import * as Command from "../support/Command.ts"
import * as Http from "../support/Http.ts"

/** Not a dependency of the workspace, because everybody who tries the demo would wait for it. */
const verdaccio = "verdaccio@6.10.4"

/**
 * The latest version of Effect's packages in this registry. It is a later minor release without any module.
 */
export const brokenEffect = "4.999.0"

/** This Node, and none of the tools of the workspace. */
export const path = [
  NodePath.dirname(process.execPath),
  ...process.env["PATH"]!.split(NodePath.delimiter).filter((directory) => !directory.includes("node_modules"))
].join(NodePath.delimiter)

/** Runs a line of shell, which must succeed, and returns what it has printed. */
export type Shell = (directory: string, line: string) => Effect.Effect<string>

/** `environment` has the arguments of `env`. */
const makeShell = (environment: ReadonlyArray<string>): Shell =>
  Effect.fnUntraced(function* (directory, line) {
    const { code, stderr, stdout } = yield* Command.run([...environment, "sh", "-c", line], "", {
      // The shell gets Node and the command's module first.
      shell: 'shift 2 && cd "$DIRECTORY" && exec env "$@"',
      env: { DIRECTORY: directory, PATH: path }
    })
    expect(code, `${line}\n${stdout}${stderr}`).toBe(0)
    return stdout
  })

/** With the home directory and the registry of whoever runs the tests. */
export const shell = makeShell(["--"])

const startVerdaccio = Effect.fnUntraced(function* (directory: string, pnpm: string) {
  const uplink = (yield* shell(directory, "npm config get registry")).trim()
  const address = `127.0.0.1:${yield* Effect.orDie(Ports.reserve((port) => [port]))}`
  const open = { access: "$all", publish: "$all" }
  const config = {
    listen: address,
    storage: "storage",
    max_body_size: "100mb",
    uplinks: { configured: { url: uplink, maxage: "1h", timeout: "120s" } },
    packages: { "effect-raft": open, "@effect-raft/*": open, "**": { ...open, proxy: "configured" } },
    web: { enable: false },
    log: { type: "stdout", level: "error" }
  }
  NodeFs.writeFileSync(NodePath.join(directory, "config.yaml"), JSON.stringify(config))
  const server = yield* Command.start([pnpm, "dlx", verdaccio, "--config", "./config.yaml"], "", {
    shell: 'shift 2 && cd "$DIRECTORY" && exec "$@"',
    env: { DIRECTORY: directory, PATH: path },
    detached: true
  })
  yield* Effect.raceFirst(
    Http.awaitListening(`http://${address}/-/ping`),
    Effect.flatMap(server.ended, () => Effect.die(`verdaccio ended: ${server.stdout()}${server.stderr()}`))
  )
  return address
})

/** Starts the registry. Its `shell` has npm, pnpm, and a home directory that starts empty. */
export const start = Effect.gen(function* () {
  const directory = yield* Command.temporaryDirectory
  const pnpm = (yield* shell(directory, "npx -y --package pnpm@12 --call 'command -v pnpm'")).trim()
  const address = yield* startVerdaccio(directory, pnpm)
  const makeUser = Effect.map(Command.temporaryDirectory, (home) =>
    makeShell([
      "-i",
      `HOME=${home}`,
      `PATH=${NodePath.dirname(pnpm)}${NodePath.delimiter}${path}`,
      `npm_config_registry=http://${address}`,
      `pnpm_config_registry=http://${address}`,
      // Verdaccio parses and compresses megabytes each time it is asked for the versions of a package.
      "npm_config_prefer_offline=true",
      "pnpm_config_prefer_offline=true",
      "npm_config_update_notifier=false",
      "NO_COLOR=1"
    ])
  )
  const publisher = yield* makeUser
  // npm wants a token, although this registry does not.
  const publish = (source: string) =>
    publisher(
      directory,
      `npm publish "${source}" --tag latest --provenance=false --//${address}/:_authToken=none`
    )

  const source = yield* Command.temporaryDirectory
  const companions = ["platform-node", "platform-node-shared", "vitest", "atom-react"]
  for (const name of ["effect", ...companions.map((companion) => `@effect/${companion}`)]) {
    const peerDependencies = name === "effect" ? {} : { effect: `^${brokenEffect}` }
    const manifest = { name, version: brokenEffect, peerDependencies }
    NodeFs.writeFileSync(NodePath.join(source, "package.json"), JSON.stringify(manifest))
    yield* publish(source)
  }
  const user = yield* makeUser
  expect(yield* user(directory, "npm view effect version")).toBe(`${brokenEffect}\n`)
  return { publish, shell: user }
})
