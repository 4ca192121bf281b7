/**
 * Writes a summary of the run to a file, for `.ci/run` to print last: the line "N passed, N failed", and then
 * each failure with the beginning of its error. The log of a whole run is so long that often only its end is
 * kept.
 *
 * A file that could not be loaded, a failed hook and an error outside any test count as failures too.
 */
import { writeFileSync } from "node:fs"
import { basename } from "node:path"
import { stripVTControlCharacters } from "node:util"
import type { Reporter, SerializedError, TestModule } from "vitest/node"

const maxErrorLength = 600

const describeError = ({ diff, message, stacks = [] }: SerializedError): string => {
  const frames = stacks.filter(({ file }) => !file.includes("node_modules"))
  const locations = frames.map(({ file, line }) => `${basename(file)}:${line}`).join(", ")
  // An assertion shortens the values in its message, so only its diff has them.
  return [message, diff, locations]
    .filter((text): text is string => typeof text === "string" && text !== "")
    .map((text) => `  ${stripVTControlCharacters(text).replaceAll(/\s+/g, " ").slice(0, maxErrorLength)}\n`)
    .join("")
}

export class SummaryReporter implements Reporter {
  private readonly file: string

  constructor(file: string) {
    this.file = file
  }

  onTestRunEnd(modules: ReadonlyArray<TestModule>, unhandledErrors: ReadonlyArray<SerializedError>): void {
    let passed = 0
    const failures: Array<string> = []
    const addFailure = (name: string, errors: ReadonlyArray<SerializedError>) =>
      failures.push(`FAIL ${name}\n${errors.map(describeError).join("")}`)

    for (const module of modules) {
      const { children, relativeModuleId: path } = module
      for (const suite of [module, ...children.allSuites()])
        if (suite.errors().length > 0) addFailure(path, suite.errors())
      for (const test of children.allTests()) {
        const result = test.result()
        if (result.state === "passed") passed += 1
        if (result.state === "failed") addFailure(`${path} > ${test.fullName}`, result.errors)
      }
    }
    for (const error of unhandledErrors) addFailure("outside of any test", [error])
    writeFileSync(this.file, `${passed} passed, ${failures.length} failed\n${failures.join("")}`)
  }
}
