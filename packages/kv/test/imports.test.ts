/**
 * Tests which packages a user of the key-value store must install. The store needs only Effect and
 * `@effect-raft/core`. Only a user who imports its HTTP routes also needs `@effect-raft/node`, which brings
 * TCP and files. The tests read the package's sources and its `package.json`.
 */
import { assert, it } from "@effect/vitest"
import { globSync, readFileSync } from "node:fs"
import { dirname, resolve } from "node:path"

const packageDirectory = resolve(import.meta.dirname, "..")
const sourceDirectory = resolve(packageDirectory, "src")

const blockComment = /\/\*[^]*?\*\//g
/** Captures `x` in `from "x"`, `import "x"` and `import("x")`. */
const importSpecifier = /(?:\bfrom |^import |\bimport\()"([^"]+)"/gm
/** Matches the `name` or `@scope/name` with which a specifier begins. */
const packageName = /^(@[^/]+\/)?[^/]+/

/**
 * The packages that a module imports, directly or through other files of this package. Imports of types count
 * too, because a user's compiler follows them.
 */
const findPackages = (module: string): ReadonlyArray<string> => {
  const files = new Set([resolve(sourceDirectory, module)])
  const packages = new Set<string>()
  // The loop also visits the files that it adds to the set.
  for (const file of files) {
    // Examples in docstrings have imports too.
    const code = readFileSync(file, "utf8").replaceAll(blockComment, "")
    for (const [, specifier = ""] of code.matchAll(importSpecifier)) {
      if (specifier.startsWith(".")) files.add(resolve(dirname(file), specifier))
      else if (!specifier.startsWith("node:")) packages.add(packageName.exec(specifier)![0])
    }
  }
  return [...packages]
}

it("of the index and all public modules, only KvHttp imports more than the core and Effect", () => {
  const otherImports = globSync("*.ts", { cwd: sourceDirectory }).flatMap((module) =>
    findPackages(module)
      .filter((name) => name !== "effect" && name !== "@effect-raft/core")
      .map((name) => `${module} imports ${name}`)
  )
  assert.deepStrictEqual(otherImports, ["KvHttp.ts imports @effect-raft/node"])
})

it("a package manager installs only the core and Effect with the store", () => {
  const { dependencies, peerDependencies, peerDependenciesMeta } = JSON.parse(
    readFileSync(resolve(packageDirectory, "package.json"), "utf8")
  ) as Record<string, Record<string, { readonly optional?: boolean }>>
  const requiredPeers = Object.keys(peerDependencies!).filter(
    (name) => !peerDependenciesMeta?.[name]?.optional
  )
  assert.isUndefined(dependencies)
  assert.deepStrictEqual(requiredPeers, ["@effect-raft/core", "effect"])
})
