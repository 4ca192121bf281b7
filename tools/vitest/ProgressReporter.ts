/**
 * Shows the progress of `pnpm test` in plain lines, which also work in a pipe, and ends by naming the files
 * that are too slow for its short form. Slow files don't fail the run, because their times depend on the
 * machine.
 */
import type { Reporter, TestModule } from "vitest/node"

const maxFileMillis = 2_000
const progressIntervalMillis = 5_000

const print = (text: string) => process.stdout.write(`${text}\n`)

const formatSeconds = (millis: number) => `${(millis / 1000).toFixed(1)} s`.padStart(8)

export const makeProgressReporter = (options: { readonly listsSlowFiles: boolean }): Reporter => {
  let finished = 0
  let timer: NodeJS.Timeout | undefined
  return {
    onTestRunStart: ({ length }) => {
      finished = 0
      timer = setInterval(() => print(`${finished} of ${length} files done`), progressIntervalMillis)
    },
    onTestModuleEnd: () => {
      finished += 1
    },
    onTestRunEnd: (modules) => {
      clearInterval(timer)
      if (options.listsSlowFiles && modules.length > 0) print(describeSlowFiles(modules))
    }
  }
}

/**
 * Import time doesn't count: the files of a worker share their modules, so the first file would pay for the
 * others.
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
