/**
 * Checks our Markdown files, as a part of `pnpm check`. It prints each problem, and exits with code 1 if
 * there is one.
 *
 * - Every relative link must lead to a file or directory that exists.
 * - If the text of a link quotes the title of a test, the linked test file must contain that text.
 * - Every shell block must be safe to paste into zsh.
 */
import { existsSync, globSync, readFileSync } from "node:fs"
import * as path from "node:path"
import { relativeLinks } from "./relativeLinks.ts"
import { checkForZsh, shellBlocks } from "./shellBlocks.ts"
import { testLinks } from "./testLinks.ts"

const root = path.resolve(import.meta.dirname, "../../..")
const files = globSync(
  [
    "*.md",
    "docs/**/*.md",
    "deploy/{,kubernetes/}*.md",
    "{packages,apps,tools}/*/*.md",
    "{examples,tests}/{,*/}*.md",
    "tools/scripted/scripts/*.md"
  ],
  { cwd: root }
).toSorted()

const textOf = (file: string): string => readFileSync(path.join(root, file), "utf8")
const targetOf = (file: string, link: string): string => path.resolve(root, path.dirname(file), link)

const brokenLinks = files.flatMap((file) =>
  relativeLinks(textOf(file))
    .filter((link) => !existsSync(targetOf(file, link)))
    .map((link) => `${file}: ${link} leads nowhere`)
)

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

const problems = [...brokenLinks, ...missingTests, ...zshProblems]
for (const problem of problems) console.log(problem)
console.log(`${files.length} files, ${problems.length} problems`)
process.exitCode = problems.length === 0 ? 0 : 1
