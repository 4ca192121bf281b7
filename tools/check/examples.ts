/**
 * Type-checks the examples in the docstrings of the packages, each as a file of its own. It is part of `pnpm
 * check`, and needs the output of `tsc -b`.
 *
 * The files are written to a temporary directory in the root of the repository. The root depends on all
 * packages, so an example there can import any of them. The check also fails if it finds no example, because
 * then its pattern no longer matches our docstrings.
 */
import { spawnSync } from "node:child_process"
import * as fs from "node:fs"
import * as path from "node:path"
import { codeBlocks } from "./markdown/codeBlocks.ts"

const root = path.resolve(import.meta.dirname, "../..")
const directory = fs.mkdtempSync(path.join(root, ".examples-"))

/**
 * Matches the bold heading "Example" in a docstring, and the rest of that docstring up to the next example.
 */
const examplePattern = /\*\*Example\*\*[^]*?(?=\*\*Example\*\*|^ *\*\/)/gm

let count = 0
for (const file of fs.globSync("packages/*/src/**/*.ts", { cwd: root })) {
  const text = fs.readFileSync(path.join(root, file), "utf8")
  for (const match of text.matchAll(examplePattern)) {
    const markdown = match[0].replaceAll(/^ *\* ?/gm, "")
    const [block] = codeBlocks(markdown, "ts")
    if (block === undefined) continue
    // The compiler's errors show this name, so it says where the example comes from.
    const line = text.slice(0, match.index).split("\n").length
    const name = `${file.replaceAll("/", "-")}-line-${line}.ts`
    fs.writeFileSync(path.join(directory, name), block.code)
    count += 1
  }
}

// With project references, the compiler reads the declarations that `tsc -b` has written instead of checking
// the sources again.
const references = fs
  .globSync("packages/!(cli)/tsconfig.json", { cwd: root })
  .map((name) => ({ path: path.join(root, name) }))
fs.writeFileSync(
  path.join(directory, "tsconfig.json"),
  JSON.stringify({
    extends: path.join(root, "tsconfig.test.json"),
    // An example often declares a value only to show how it is made.
    compilerOptions: { noUnusedLocals: false },
    include: ["*.ts"],
    references
  })
)

const { status } = spawnSync(path.join(root, "node_modules/.bin/tsc"), ["-p", directory], {
  stdio: "inherit"
})
fs.rmSync(directory, { recursive: true })
console.log(`${count} examples`)
process.exitCode = status === 0 && count > 0 ? 0 : 1
