/**
 * Compiles each example in the docstrings of the packages as a file of its own. They are written below the
 * root, which depends on all packages.
 */
import { spawnSync } from "node:child_process"
import * as fs from "node:fs"
import * as path from "node:path"

const root = path.resolve(import.meta.dirname, "../..")
const directory = fs.mkdtempSync(path.join(root, ".examples-"))

let count = 0
for (const file of fs.globSync("packages/*/src/**/*.ts", { cwd: root })) {
  const text = fs.readFileSync(path.join(root, file), "utf8")
  for (const { 1: code, index } of text.matchAll(/\*\*Example\*\*[^`]*```ts\n([^]*?)^ *\* ```/gm)) {
    const line = text.slice(0, index).split("\n").length
    const name = `${file.replaceAll("/", "-")}-line-${line}.ts`
    fs.writeFileSync(path.join(directory, name), code!.replaceAll(/^ *\* ?/gm, ""))
    count += 1
  }
}

// With references, the compiler reads the declarations that `tsc -b` has written instead of checking the
// sources again.
const references = fs
  .globSync("packages/!(cli)/tsconfig.json", { cwd: root })
  .map((name) => ({ path: path.join(root, name) }))
fs.writeFileSync(
  path.join(directory, "tsconfig.json"),
  JSON.stringify({
    extends: path.join(root, "tsconfig.test.json"),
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
