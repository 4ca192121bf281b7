/** Tests that a word in a command that we print reaches the program unchanged when the user pastes it. */
import { execFileSync } from "node:child_process"
import { expect, it } from "vitest"
import * as ShellText from "../../src/output/ShellText.ts"

it
  .skipIf(process.platform === "win32")
  .each(["my data", "ann's", "$HOME", "~", "a;b", "*", "n1=[::1]:7001", ""])(
  "a POSIX shell passes on %j",
  (word) => {
    const printed = execFileSync("sh", ["-c", `printf '<%s>' ${ShellText.quote(word)}`], { encoding: "utf8" })
    expect(printed).toBe(`<${word}>`)
  }
)

it.each([
  ["linux", "data/n1", "data/n1"],
  ["win32", "C:\\data\\n1", "C:\\data\\n1"],
  ["win32", "C:\\my data", '"C:\\my data"'],
  ["win32", "C:\\my data\\", '"C:\\my data\\\\"']
])("on %s, %s is printed as %s", (platform, word, expected) =>
  expect(ShellText.quote(word, platform)).toBe(expected)
)
