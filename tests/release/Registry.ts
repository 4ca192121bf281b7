/**
 * A local npm registry (Verdaccio), and the shell of a user who knows only that registry.
 * `packed.e2e.test.ts` publishes our packages there, and installs them as a user would.
 *
 * The local registry fetches other people's packages from the registry that npm is configured with. It never
 * asks that one for our packages, so a test cannot get a published release by accident.
 */
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import * as Ports from "@effect-raft/cli/cluster/Ports"
import * as Command from "../support/Command.ts"
import * as Http from "../support/Http.ts"

/**
 * It is downloaded on demand. As a dependency of the workspace, it would slow down the installation for
 * everybody who only tries the demo.
 */
const verdaccio = "verdaccio@6.10.4"

/**
 * The latest version of Effect's packages in the local registry. It stands for a future minor release that
 * our packages don't work with, and contains no modules. An installation that picks it has used too wide a
 * range of versions.
 */
export const brokenEffectVersion = "4.999.0"

/** A value for `PATH` that has the running Node first, and none of the workspace's tools. */
export const searchPath = [
  NodePath.dirname(process.execPath),
  ...process.env["PATH"]!.split(NodePath.delimiter).filter((directory) => !directory.includes("node_modules"))
].join(NodePath.delimiter)

/** Runs a line of shell, which must succeed, and returns what it has printed. */
export type Shell = (directory: string, line: string) => Effect.Effect<string>

/** Makes a shell that runs each line through the program `env`, with these arguments before the command. */
const makeShell = (envArguments: ReadonlyArray<string>): Shell =>
  Effect.fnUntraced(function* (directory, line) {
    const { code, stderr, stdout } = yield* Command.run([...envArguments, "sh", "-c", line], "", {
      // `Command.run` begins the command line with Node and the CLI's path, which `shift 2` drops.
      shell: 'shift 2 && cd "$DIRECTORY" && exec env "$@"',
      env: { DIRECTORY: directory, PATH: searchPath }
    })
    expect(code, `${line}\n${stdout}${stderr}`).toBe(0)
    return stdout
  })

/** A shell with the home directory and the registry of whoever runs the tests. */
export const shell = makeShell(["--"])

/** Starts the server, waits until it listens, and returns its address. `pnpm` is the path of that program. */
const startVerdaccio = Effect.fnUntraced(function* (directory: string, pnpm: string) {
  const uplink = (yield* shell(directory, "npm config get registry")).trim()
  const port = yield* Effect.orDie(Ports.reserve((base) => [base]))
  const address = `127.0.0.1:${port}`
  const openToAll = { access: "$all", publish: "$all" }
  const config = {
    listen: address,
    storage: "storage",
    max_body_size: "100mb",
    uplinks: { configured: { url: uplink, maxage: "1h", timeout: "120s" } },
    // Only the packages with a `proxy` are looked up in the configured registry.
    packages: {
      "effect-raft": openToAll,
      "@effect-raft/*": openToAll,
      "**": { ...openToAll, proxy: "configured" }
    },
    web: { enable: false },
    log: { type: "stdout", level: "error" }
  }
  // JSON is valid YAML.
  NodeFs.writeFileSync(NodePath.join(directory, "config.yaml"), JSON.stringify(config))
  const server = yield* Command.start([pnpm, "dlx", verdaccio, "--config", "./config.yaml"], "", {
    shell: 'shift 2 && cd "$DIRECTORY" && exec "$@"',
    env: { DIRECTORY: directory, PATH: searchPath },
    // In a process group of its own, the server is killed together with pnpm.
    detached: true
  })
  yield* Effect.raceFirst(
    Http.awaitListening(`http://${address}/-/ping`),
    Effect.flatMap(server.ended, () => Effect.die(`verdaccio ended: ${server.stdout()}${server.stderr()}`))
  )
  return address
})

/**
 * Starts the registry, which runs until the Scope closes. The result's `publish` takes a package's folder or
 * archive. Its `shell` has npm, pnpm, and a home directory that starts empty.
 */
export const start = Effect.gen(function* () {
  const directory = yield* Command.temporaryDirectory
  const pnpm = (yield* shell(directory, "npx -y --package pnpm@12 --call 'command -v pnpm'")).trim()
  const address = yield* startVerdaccio(directory, pnpm)

  // Each user has a home directory, and so a cache, of their own. `env -i` drops all inherited variables.
  const makeUserShell = Effect.map(Command.temporaryDirectory, (home) =>
    makeShell([
      "-i",
      `HOME=${home}`,
      `PATH=${NodePath.dirname(pnpm)}${NodePath.delimiter}${searchPath}`,
      `npm_config_registry=http://${address}`,
      `pnpm_config_registry=http://${address}`,
      // Use the cache, because Verdaccio parses and compresses megabytes each time it is asked for the
      // versions of a package.
      "npm_config_prefer_offline=true",
      "pnpm_config_prefer_offline=true",
      "npm_config_update_notifier=false",
      "npm_config_audit=false",
      "NO_COLOR=1"
    ])
  )
  const publisher = yield* makeUserShell
  // npm wants a token, although this registry does not.
  const publish = (source: string) =>
    publisher(
      directory,
      `npm publish "${source}" --tag latest --provenance=false --//${address}/:_authToken=none`
    )

  // Publish `brokenEffectVersion`, and check that a user gets it as the latest version.
  const source = yield* Command.temporaryDirectory
  const companions = ["platform-node", "platform-node-shared", "vitest", "atom-react"]
  for (const name of ["effect", ...companions.map((companion) => `@effect/${companion}`)]) {
    const peerDependencies = name === "effect" ? {} : { effect: `^${brokenEffectVersion}` }
    const manifest = { name, version: brokenEffectVersion, peerDependencies }
    NodeFs.writeFileSync(NodePath.join(source, "package.json"), JSON.stringify(manifest))
    yield* publish(source)
  }
  const user = yield* makeUserShell
  expect(yield* user(directory, "npm view effect version")).toBe(`${brokenEffectVersion}\n`)
  return { publish, shell: user }
})
