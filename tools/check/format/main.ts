/**
 * `pnpm format` formats the whole repository. It runs the formatter oxfmt, and then adds what oxfmt has no
 * option for: it wraps long comments (`wrapComments.ts`), and formats Markdown in our style
 * (`formatMarkdown.ts`).
 *
 * With `--check`, it writes nothing. It names the files that would change, and fails if there are any.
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

// The files that Git tracks, and new ones that it does not ignore. Git also lists tracked files that have
// been deleted, so we keep only those that exist.
const gitArgs = ["ls-files", "-z", "--cached", "--others", "--exclude-standard", "*.ts", "*.tsx", "*.md"]
const files = execFileSync("git", gitArgs, { encoding: "utf8" }).split("\0").filter(existsSync)

for (const file of files) {
  const text = readFileSync(file, "utf8")
  // A test compares each generated reference page with the output of its generator, so we must not change it.
  const isGenerated = /^<!-- Generated /m.test(text)
  if (isGenerated) continue

  const formatted = file.endsWith(".md")
    ? await formatMarkdown(file, text, printWidth)
    : wrapComments(text, printWidth)
  if (formatted === text) continue

  if (isCheck) {
    console.log(`${file} is not formatted. Run \`pnpm format\``)
    process.exitCode = 1
  } else {
    writeFileSync(file, formatted)
  }
}
