/**
 * A Vitest reporter that shows the progress of `pnpm test` in plain lines, which also work in a pipe.
 *
 * `pnpm test` is meant to be quick, so with `listsSlowFiles` the reporter ends by naming the files that took
 * too long. They don't fail the run, because their times depend on the host.
 */
import type { Reporter, TestModule } from "vitest/node"

/** A file whose tests take longer than this is listed as slow. */
const maxFileMillis = 2_000
const progressIntervalMillis = 5_000

const print = (text: string) => process.stdout.write(`${text}\n`)

/** Pads the result, so that the times in a list line up. */
const formatSeconds = (millis: number) => `${(millis / 1000).toFixed(1)} s`.padStart(8)

export const makeProgressReporter = (options: { readonly listsSlowFiles: boolean }): Reporter => {
  let finishedFiles = 0
  let timer: NodeJS.Timeout | undefined
  return {
    onTestRunStart: (files) => {
      finishedFiles = 0
      timer = setInterval(
        () => print(`${finishedFiles} of ${files.length} files done`),
        progressIntervalMillis
      )
    },
    onTestModuleEnd: () => {
      finishedFiles += 1
    },
    onTestRunEnd: (modules) => {
      clearInterval(timer)
      if (options.listsSlowFiles && modules.length > 0) print(describeSlowFiles(modules))
    }
  }
}

/**
 * Lists the slow files, slowest first. The time for imports doesn't count: the files of a worker share their
 * modules, so the first file would pay for the others.
 */
const describeSlowFiles = (modules: ReadonlyArray<TestModule>): string => {
  const slow = modules
    .map((module) => ({ path: module.relativeModuleId, millis: module.diagnostic().duration }))
    .filter(({ millis }) => millis > maxFileMillis)
    .sort((a, b) => b.millis - a.millis)
  if (slow.length === 0) return `No file took more than ${maxFileMillis / 1000} s.`
  return [
    `These files took more than ${maxFileMillis / 1000} s. If they also do on an idle machine, make them cheaper, or name them *.slow.test.ts:`,
    ...slow.map(({ millis, path }) => `${formatSeconds(millis)}  ${path}`)
  ].join("\n")
}
