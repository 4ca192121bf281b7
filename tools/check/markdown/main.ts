/**
 * Checks our Markdown files, as a part of `pnpm check`. It prints each problem, and exits with code 1 if
 * there is one.
 *
 * - Every relative link must lead to a file or directory that exists, and to a heading that the page has.
 * - So must every path of a page in any other text, such as a source, an alert or a deployment file.
 * - If the text of a link quotes the title of a test, the linked test file must contain that text.
 * - Every shell block must be safe to paste into zsh.
 */
import { execFileSync } from "node:child_process"
import { existsSync, readFileSync } from "node:fs"
import * as path from "node:path"
import { checkLinks, checkMentions, indexPages } from "./references.ts"
import { checkForZsh, shellBlocks } from "./shellBlocks.ts"
import { testLinks } from "./testLinks.ts"

const root = path.resolve(import.meta.dirname, "../../..")

const exists = (file: string): boolean => existsSync(path.join(root, file))
const textOf = (file: string): string => readFileSync(path.join(root, file), "utf8")
const targetOf = (file: string, link: string): string => path.resolve(root, path.dirname(file), link)

/** Runs a Git command that lists files, and keeps those that have not been deleted. */
const listFiles = (command: string, ...args: ReadonlyArray<string>): ReadonlyArray<string> =>
  execFileSync("git", [command, "-z", "--exclude-standard", ...args], { cwd: root, encoding: "utf8" })
    .split("\0")
    .filter((file) => file !== "" && exists(file))

const files = listFiles("ls-files", "--cached", "--others", "*.md")
const pages = indexPages(files, textOf)

const brokenLinks = files.flatMap((file) => checkLinks(file, textOf(file), pages, exists))

/** These files name pages that are made up for a test, or that only exist in the output of a build. */
const namesOtherPages = [
  "tools/check/test",
  "tools/docs/site/Pages.ts",
  "tools/build/packages.ts",
  "tests/release/packed.e2e.test.ts"
]

/** `brokenLinks` covers the links of a page, but a page can also mention a path without linking to it. */
const withoutLinks = (text: string): string => text.replaceAll(/\]\([^)\s]*\)/g, "]")

const brokenMentions = listFiles(
  "grep",
  "--untracked",
  "-Il",
  "\\.md",
  "--",
  ...namesOtherPages.map((file) => `:!${file}`)
).flatMap((file) => checkMentions(file, pages.has(file) ? withoutLinks(textOf(file)) : textOf(file), pages))

const missingTests = files.flatMap((file) =>
  testLinks(textOf(file))
    // A link to a missing file is already among `brokenLinks`.
    .filter(({ target }) => existsSync(targetOf(file, target)))
    .filter(({ target, words }) => !readFileSync(targetOf(file, target), "utf8").includes(words))
    .map(({ target, words }) => `${file}: there is no test "${words}" in ${target}`)
)

const zshProblems = files.flatMap((file) =>
  shellBlocks(textOf(file))
    .flatMap(({ code }) => checkForZsh(code))
    .map((problem) => `${file}: ${problem}`)
)

const problems = [...brokenLinks, ...brokenMentions, ...missingTests, ...zshProblems]
for (const problem of problems) console.log(problem)
console.log(`${files.length} files, ${problems.length} problems`)
process.exitCode = problems.length === 0 ? 0 : 1
