/**
 * Checks the text of the `openssl` commands in docs/ and deploy/, without running them.
 *
 * The `openssl` of macOS is LibreSSL. By default, it is reported to spell out a curve's parameters and to
 * sign with SHA-1. Node refuses both, so our commands must not rely on these defaults.
 */
import { globSync, readFileSync } from "node:fs"
import { resolve } from "node:path"
import { expect, it } from "vitest"

const root = resolve(import.meta.dirname, "../..")

/** The lines of all pages and scripts. A line that ends with a backslash is joined with the next. */
const lines = globSync("{docs,deploy}/**/*.{md,sh}", { cwd: root }).flatMap((file) =>
  readFileSync(resolve(root, file), "utf8").replaceAll("\\\n", "").split("\n")
)

it.each([
  ["-newkey ec", "-pkeyopt ec_param_enc:named_curve"],
  ["x509 -req", "-sha256"]
])("each openssl command with `%s` also has `%s`", (words, option) => {
  const commands = lines.filter((line) => line.includes(words))
  expect(commands).not.toEqual([])
  expect(commands.filter((command) => !command.includes(option))).toEqual([])
})
