/**
 * A flag that names a file with a password. The file must have exactly one line, in UTF-8. Anything else is
 * wrong usage, because it would set a password that nobody can type. An error never quotes the file's text.
 */
import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import * as Redacted from "effect/Redacted"
import * as CliError from "effect/cli/CliError"
import * as Flag from "effect/cli/Flag"
import { fileErrorText } from "../ExitCode.ts"

export const flag = (name: string) =>
  Flag.File(name, { mustExist: true }).pipe(
    Flag.withMetavar("FILE"),
    Flag.mapEffect((path) => read(name, path))
  )

const read = Effect.fnUntraced(function* (option: string, path: string) {
  const invalid = (problem: string) =>
    new CliError.InvalidValue({
      option,
      value: path,
      expected: `a UTF-8 file with the password as its only line, but ${problem}`,
      kind: "flag"
    })
  const fs = yield* FileSystem.FileSystem
  const bytes = yield* Effect.mapError(fs.readFile(path), (error) =>
    invalid(`it cannot be read: ${fileErrorText(error)}`)
  )
  // `TextDecoder` drops a byte order mark.
  const text = yield* Effect.try({
    try: () => new TextDecoder("utf-8", { fatal: true }).decode(bytes),
    catch: () => invalid("it has another encoding, such as UTF-16")
  })
  const password = text.replace(/\r?\n?$/, "")
  const problem = findProblem(password)
  return problem === undefined ? Redacted.make(password) : yield* invalid(problem)
})

const findProblem = (password: string): string | undefined => {
  if (password.trim() === "") return "it is empty"
  if (password.includes("\0")) return "it has a NUL character, as UTF-16 does"
  if (/[\r\n]/.test(password)) return "it has more than one line. Remove the others, even blank ones"
  // On Windows, `echo secret > file` writes a space after the word.
  if (password !== password.trim()) return "the line begins or ends with white space. Remove that"
  return undefined
}
