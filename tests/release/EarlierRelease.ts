/**
 * The release that this commit must be able to run beside, as a checkout with its own dependencies.
 *
 * Before the first release, a copy of the working tree stands in for it, in which every message is reworded.
 * Any release may do that, so no replicated state may depend on a wording.
 */
import * as NodeChildProcess from "node:child_process"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { parseAst } from "rolldown/parseAst"
import { Visitor } from "rolldown/utils"

export const root = NodePath.resolve(import.meta.dirname, "../..")

/** Both releases run this commit's version of the test's application, so that their machines match. */
const application = "tests/release/upgrade"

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

/** The last release before this commit. The release workflow runs on the new tag, which does not count. */
export const findLastRelease = (): string | undefined =>
  run(root, "git", "tag", "--list", "v*", "--merged=HEAD", "--no-contains=HEAD", "--sort=-version:refname")
    .split("\n")
    .find(Boolean)

const isEnglish = (text: string): boolean =>
  /[A-Za-z]{2} [a-z]+ [a-z_]{2}|^[a-z]+ [a-z]+ _|^[A-Za-z][a-z]+ [a-z]+$/.test(text) &&
  // SQL and JavaScript
  !/\b(SELECT|CREATE|INSERT|PRAGMA|UPDATE|DELETE|WHERE|FROM)\b|=>|import\(/.test(text)

/** The positions of the closing quotes of all English strings and templates in a module, in order. */
const findMessages = (code: string): ReadonlyArray<number> => {
  const ends: Array<number> = []
  const add = (text: unknown, end: number) => {
    if (typeof text === "string" && isEnglish(text)) ends.push(end - 1)
  }
  new Visitor({
    Literal: ({ end, value }) => add(value, end),
    TemplateLiteral: ({ end, quasis }) => add(quasis.map(({ value }) => value.raw).join("_"), end)
  }).visit(parseAst(code, { lang: "ts" }))
  return ends.sort((a, b) => a - b)
}

/** Appends a word to each message of a module, and returns their number. */
const reword = (path: string): number => {
  const code = NodeFs.readFileSync(path, "utf8")
  const ends = findMessages(code)
  const parts = [0, ...ends].map((from, at) => code.slice(from, ends[at]))
  NodeFs.writeFileSync(path, parts.join(" (reworded)"))
  return ends.length
}

const copyReworded = (directory: string): void => {
  const files = run(root, "git", "ls-files", "-z", "--cached", "--others", "--exclude-standard")
    .split("\0")
    .filter((file) => file !== "" && NodeFs.existsSync(NodePath.join(root, file)))
  let count = 0
  for (const file of files) {
    const copy = NodePath.join(directory, file)
    NodeFs.cpSync(NodePath.join(root, file), copy, { verbatimSymlinks: true })
    const isSource = /^packages\/[^/]+\/src\/.*\.ts$/.test(file) || file.startsWith(`${application}/`)
    if (isSource && !file.endsWith("/FormatWords.ts")) count += reword(copy)
  }
  if (count < 2_000) throw new Error(`Only ${count} messages were reworded, but the packages have thousands`)
}

/** Writes the earlier release into an empty directory, and installs what its lockfile says. */
export const checkOut = (directory: string, release = findLastRelease()): void => {
  if (release === undefined) copyReworded(directory)
  else {
    if (NodeChildProcess.spawnSync("git", ["cat-file", "-e", release], { cwd: root }).status !== 0)
      throw new Error(
        `This clone lacks the release ${release}. Fetch it with \`git fetch --unshallow --tags\``
      )
    run(root, "git", "clone", "--quiet", "--shared", "--no-checkout", root, directory)
    run(directory, "git", "switch", "--quiet", "--detach", release)
    NodeFs.cpSync(NodePath.join(root, application), NodePath.join(directory, application), {
      recursive: true
    })
  }
  run(directory, "npx", "-y", "pnpm@12", "install", "--frozen-lockfile", "--prefer-offline")
}
