/**
 * A Vitest reporter that writes a summary of the run to a file. `.ci/run` prints the summaries last, because
 * the log of a whole run is so long that often only its end is kept.
 *
 * The first line is "N passed, N failed", which `.ci/run` parses. Each failure follows, with the beginning of
 * its error. A file that could not be loaded, a failed hook and an error outside any test count as failures
 * too.
 */
import { writeFileSync } from "node:fs"
import { basename } from "node:path"
import { stripVTControlCharacters } from "node:util"
import type { Reporter, SerializedError, TestModule } from "vitest/node"

const maxLineLength = 600

/** Removes colours and line breaks, and cuts off what is too long. */
const toShortLine = (text: string): string =>
  stripVTControlCharacters(text).replaceAll(/\s+/g, " ").slice(0, maxLineLength)

/** Up to three indented lines: the error's message, its diff, and the stack frames in our own code. */
const describeError = ({ diff, message, stacks = [] }: SerializedError): string => {
  const frames = stacks.filter(({ file }) => !file.includes("node_modules"))
  const locations = frames.map(({ file, line }) => `${basename(file)}:${line}`).join(", ")
  // The message of a failed assertion abbreviates the compared values, so the diff is needed to see them.
  return [message, diff, locations]
    .filter((text): text is string => typeof text === "string" && text !== "")
    .map((text) => `  ${toShortLine(text)}\n`)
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
      // An error while loading the file, or in a hook such as `beforeAll`, belongs to the file or a suite.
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
