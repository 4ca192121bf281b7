/**
 * Checks our Markdown: every relative link leads to a file, a test that is named is in the file to which its
 * name leads, and every shell block can be pasted into zsh.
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
  {
    cwd: root
  }
).toSorted()

const textOf = (file: string): string => readFileSync(path.join(root, file), "utf8")
const targetOf = (file: string, link: string): string => path.resolve(root, path.dirname(file), link)

const broken = files.flatMap((file) =>
  relativeLinks(textOf(file))
    .filter((link) => !existsSync(targetOf(file, link)))
    .map((link) => `${file}: ${link} leads nowhere`)
)

const unnamed = files.flatMap((file) =>
  testLinks(textOf(file))
    .filter(({ target }) => existsSync(targetOf(file, target)))
    .filter(({ target, words }) => !readFileSync(targetOf(file, target), "utf8").includes(words))
    .map(({ target, words }) => `${file}: there is no test "${words}" in ${target}`)
)

const unpastable = files.flatMap((file) =>
  shellBlocks(textOf(file))
    .flatMap(({ code }) => checkForZsh(code))
    .map((problem) => `${file}: ${problem}`)
)

const wrong = [...broken, ...unnamed, ...unpastable]
for (const line of wrong) console.log(line)
console.log(`${files.length} files, ${wrong.length} problems`)
process.exitCode = wrong.length === 0 ? 0 : 1
