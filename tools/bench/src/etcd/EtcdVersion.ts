/**
 * Which etcd is on the PATH. The reference is 3.5: 3.4 is slower, so ratios to it are not comparable.
 */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as NodeChildProcess from "node:child_process"
import { BenchFailed } from "../Scenario.ts"

const advice =
  "Put etcd 3.5 first on the PATH: on Debian from the folder that .ci/install-clients names, " +
  "and elsewhere from https://github.com/etcd-io/etcd/releases"

/** "3.5.30" from the output of `etcd --version`. */
export const parse = (output: string): string | undefined => /^etcd Version: (\S+)/m.exec(output)?.[1]

const isReference = (version: string): boolean => version.startsWith("3.5.")

/** What was found, and what to do if it is not the reference. */
export const describe = (version: string | undefined): string => {
  if (version === undefined) return `Found no etcd on the PATH. ${advice}`
  return isReference(version) ? `Found etcd ${version}` : `Found etcd ${version}, expected 3.5. ${advice}`
}

/** `undefined` if there is no etcd that runs. */
const installed = Effect.callback<string | undefined>((resume) => {
  NodeChildProcess.execFile("etcd", ["--version"], { timeout: 10_000 }, (error, output) =>
    resume(Effect.succeed(error === null ? parse(output) : undefined))
  )
})

/** Whether there is an etcd of any version. Prints what it found to stderr. */
export const isInstalled: Effect.Effect<boolean> = installed.pipe(
  Effect.tap((version) => Console.error(describe(version))),
  Effect.map((version) => version !== undefined)
)

/** The version; fails unless it is 3.5. */
export const requireReference: Effect.Effect<string, BenchFailed> = Effect.flatMap(installed, (version) =>
  version !== undefined && isReference(version)
    ? Effect.as(Console.error(describe(version)), version)
    : Effect.fail(new BenchFailed({ message: describe(version) }))
)
