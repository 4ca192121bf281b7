/**
 * Finds out which version of etcd is on the PATH, for the scenarios that compare us with etcd.
 *
 * The _reference_ version, against which we publish our figures, is 3.5. Version 3.4 is slower, so ratios to
 * it can't be compared with the published ones.
 */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as NodeChildProcess from "node:child_process"
import { BenchFailed } from "../Scenario.ts"

const advice =
  "Put etcd 3.5 first on the PATH: on Debian from the folder that .ci/install-clients names, " +
  "and elsewhere from https://github.com/etcd-io/etcd/releases"

/** Extracts a version such as "3.5.30" from the output of `etcd --version`. */
export const parse = (output: string): string | undefined => /^etcd Version: (\S+)/m.exec(output)?.[1]

const isReference = (version: string): boolean => version.startsWith("3.5.")

/** Tells the user which etcd was found, and what to do if it is missing or is not the reference version. */
export const describe = (version: string | undefined): string => {
  if (version === undefined) return `Found no etcd on the PATH. ${advice}`
  return isReference(version) ? `Found etcd ${version}` : `Found etcd ${version}, expected 3.5. ${advice}`
}

/** Runs `etcd --version`. Returns `undefined` if etcd is missing, fails, or prints no version. */
const installedVersion = Effect.callback<string | undefined>((resume) => {
  NodeChildProcess.execFile("etcd", ["--version"], { timeout: 10_000 }, (error, output) =>
    resume(Effect.succeed(error === null ? parse(output) : undefined))
  )
})

/** Whether there is an etcd of any version. Prints what it found to stderr. */
export const isInstalled: Effect.Effect<boolean> = installedVersion.pipe(
  Effect.tap((version) => Console.error(describe(version))),
  Effect.map((version) => version !== undefined)
)

/** Returns the installed version, and prints it to stderr. Fails unless it is the reference version. */
export const requireReference: Effect.Effect<string, BenchFailed> = Effect.flatMap(
  installedVersion,
  (version) =>
    version !== undefined && isReference(version)
      ? Effect.as(Console.error(describe(version)), version)
      : Effect.fail(new BenchFailed({ message: describe(version) }))
)
