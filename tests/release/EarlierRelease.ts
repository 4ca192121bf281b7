/**
 * Provides the last release as a checkout with its own dependencies. `upgrade.e2e.test.ts` runs it in one
 * cluster with this commit, and `declarations.api.test.ts` compares the two APIs.
 *
 * As long as there is no release, a copy of the working tree stands in for it, in which every message is
 * reworded. Any release may reword its messages, so no replicated state may depend on their text. If one
 * does, the nodes of the two checkouts get different states, and the upgrade test fails.
 */
import * as NodeChildProcess from "node:child_process"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { parseAst } from "rolldown/parseAst"
import { Visitor } from "rolldown/utils"

/** The root of this repository. */
export const root = NodePath.resolve(import.meta.dirname, "../..")

/**
 * The application that the upgrade test runs. Both releases get this commit's version of it, so that their
 * state machines match.
 */
const applicationFolder = "tests/release/upgrade"

/** Runs a program in `directory`, and returns its standard output. Throws if it fails. */
export const run = (directory: string, command: string, ...args: ReadonlyArray<string>): string => {
  const { error, status, stderr, stdout } = NodeChildProcess.spawnSync(command, args, {
    cwd: directory,
    encoding: "utf8"
  })
  if (error !== undefined) throw error
  // The compiler and pnpm print their errors to stdout.
  if (status !== 0)
    throw new Error(`${command} ${args.join(" ")} failed in ${directory}:\n${stdout}${stderr}`)
  return stdout
}

/**
 * The tag of the last release before this commit, if there is one. A tag on this commit does not count: the
 * release workflow runs on the new tag, and would otherwise compare that release with itself.
 */
export const findLastRelease = (): string | undefined =>
  run(root, "git", "tag", "--list", "v*", "--merged=HEAD", "--no-contains=HEAD", "--sort=-version:refname")
    .split("\n")
    .find(Boolean)

/** What a message looks like. In the text of a template, each `${...}` has been replaced by `_`. */
const messagePatterns = [
  // Three words in a row, anywhere in the text.
  /[A-Za-z]{2} [a-z]+ [a-z_]{2}/,
  // Two words at the start, followed by a value.
  /^[a-z]+ [a-z]+ _/,
  // Exactly two words.
  /^[A-Za-z][a-z]+ [a-z]+$/
]

/** SQL and JavaScript can look like a message, but would no longer run if they were reworded. */
const codePattern = /\b(SELECT|CREATE|INSERT|PRAGMA|UPDATE|DELETE|WHERE|FROM)\b|=>|import\(/

/** Guesses whether a string is a message for people. */
const isMessage = (text: string): boolean =>
  messagePatterns.some((pattern) => pattern.test(text)) && !codePattern.test(text)

/** The offsets of the closing quotes of all strings and templates in a module that are messages, in order. */
const findMessageEnds = (code: string): ReadonlyArray<number> => {
  const ends: Array<number> = []
  const add = (text: unknown, end: number) => {
    if (typeof text === "string" && isMessage(text)) ends.push(end - 1)
  }
  new Visitor({
    Literal: ({ end, value }) => add(value, end),
    TemplateLiteral: ({ end, quasis }) => add(quasis.map(({ value }) => value.raw).join("_"), end)
  }).visit(parseAst(code, { lang: "ts" }))
  return ends.sort((a, b) => a - b)
}

/** Appends " (reworded)" to each message in a file, and returns the number of messages. */
const reword = (path: string): number => {
  const code = NodeFs.readFileSync(path, "utf8")
  const ends = findMessageEnds(code)
  // Cut the code before each closing quote. The last part has no end, and so takes the rest.
  const parts = [0, ...ends].map((start, index) => code.slice(start, ends[index]))
  NodeFs.writeFileSync(path, parts.join(" (reworded)"))
  return ends.length
}

/** Copies the working tree without its ignored files, and rewords the packages and the application. */
const copyReworded = (directory: string): void => {
  const files = run(root, "git", "ls-files", "-z", "--cached", "--others", "--exclude-standard")
    .split("\0")
    .filter((file) => file !== "" && NodeFs.existsSync(NodePath.join(root, file)))
  let count = 0
  for (const file of files) {
    const copy = NodePath.join(directory, file)
    NodeFs.cpSync(NodePath.join(root, file), copy, { verbatimSymlinks: true })
    const isSource = /^packages\/[^/]+\/src\/.*\.ts$/.test(file) || file.startsWith(`${applicationFolder}/`)
    // The texts in `FormatWords.ts` are part of stored formats, so no release may reword them.
    if (isSource && !file.endsWith("/FormatWords.ts")) count += reword(copy)
  }
  // If the patterns no longer found the messages, the upgrade test would pass without testing much.
  if (count < 2_000) throw new Error(`Only ${count} messages were reworded, but the packages have thousands`)
}

/** Checks out a release, and replaces its version of the application with this commit's. */
const cloneRelease = (directory: string, release: string): void => {
  const hasRelease =
    NodeChildProcess.spawnSync("git", ["cat-file", "-e", release], { cwd: root }).status === 0
  if (!hasRelease)
    throw new Error(`This clone lacks the release ${release}. Fetch it with \`git fetch --unshallow --tags\``)
  run(root, "git", "clone", "--quiet", "--shared", "--no-checkout", root, directory)
  run(directory, "git", "switch", "--quiet", "--detach", release)
  NodeFs.cpSync(NodePath.join(root, applicationFolder), NodePath.join(directory, applicationFolder), {
    recursive: true
  })
}

/**
 * Writes the earlier release into an empty directory, and installs the dependencies in its lockfile.
 * `release` is a tag or a commit.
 */
export const checkOut = (directory: string, release = findLastRelease()): void => {
  if (release === undefined) copyReworded(directory)
  else cloneRelease(directory, release)
  run(directory, "npx", "-y", "pnpm@12", "install", "--frozen-lockfile", "--prefer-offline")
}
