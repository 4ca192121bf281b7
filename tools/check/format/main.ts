/**
 * `pnpm format`: wraps line comments and Markdown, and runs oxfmt for everything else. With `--check`, it
 * only names the files that would change.
 */
import { execFileSync, spawnSync } from "node:child_process"
import { existsSync, readFileSync, writeFileSync } from "node:fs"
import * as path from "node:path"
import { formatMarkdown } from "./formatMarkdown.ts"
import { wrapComments } from "./wrapComments.ts"

const args = process.argv.slice(2).join(" ")
const isCheck = args === "--check"
if (!isCheck && args !== "") {
  console.error(`Expected no argument or --check, but got: ${args}`)
  process.exit(2)
}

process.chdir(path.resolve(import.meta.dirname, "../../.."))
const { printWidth } = JSON.parse(readFileSync(".oxfmtrc.json", "utf8")) as { printWidth: number }

// oxfmt goes first, because it decides how far a comment is indented.
const { status } = spawnSync(`oxfmt ${args}`, { shell: true, stdio: "inherit" })
process.exitCode = status ?? 1

const listing = ["ls-files", "-z", "--cached", "--others", "--exclude-standard", "*.ts", "*.tsx", "*.md"]
for (const file of execFileSync("git", listing, { encoding: "utf8" }).split("\0").filter(existsSync)) {
  const text = readFileSync(file, "utf8")
  // A test compares the generated reference pages with the output of their generator.
  if (/^<!-- Generated /m.test(text)) continue
  const formatted = file.endsWith(".md")
    ? await formatMarkdown(file, text, printWidth)
    : wrapComments(text, printWidth)
  if (formatted === text) continue
  if (isCheck) {
    console.log(`${file} is not formatted. Run \`pnpm format\``)
    process.exitCode = 1
  } else writeFileSync(file, formatted)
}
