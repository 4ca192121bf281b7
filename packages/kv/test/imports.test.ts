/**
 * The store is built on the core. Only who imports its HTTP routes has to install `@effect-raft/node`, with
 * TCP and files.
 */
import { assert, it } from "@effect/vitest"
import { globSync, readFileSync } from "node:fs"
import { dirname, resolve } from "node:path"

const directory = resolve(import.meta.dirname, "..")

/** The packages that a module reaches. Types count too, because a user's compiler follows them. */
const findPackages = (module: string): ReadonlyArray<string> => {
  const files = new Set([resolve(directory, "src", module)])
  const packages = new Set<string>()
  for (const file of files) {
    const code = readFileSync(file, "utf8").replaceAll(/\/\*[^]*?\*\//g, "")
    for (const [, name = ""] of code.matchAll(/(?:\bfrom |^import |\bimport\()"([^"]+)"/gm))
      if (name.startsWith(".")) files.add(resolve(dirname(file), name))
      else if (!name.startsWith("node:")) packages.add(/^(@[^/]+\/)?[^/]+/.exec(name)![0])
  }
  return [...packages]
}

it("of the index and all public modules, only KvHttp imports more than the core and Effect", () => {
  const others = globSync("*.ts", { cwd: resolve(directory, "src") }).flatMap((module) =>
    findPackages(module)
      .filter((name) => name !== "effect" && name !== "@effect-raft/core")
      .map((name) => `${module} imports ${name}`)
  )
  assert.deepStrictEqual(others, ["KvHttp.ts imports @effect-raft/node"])
})

it("a package manager installs only the core and Effect with the store", () => {
  const { dependencies, peerDependencies, peerDependenciesMeta } = JSON.parse(
    readFileSync(resolve(directory, "package.json"), "utf8")
  ) as Record<string, Record<string, { readonly optional?: boolean }>>
  const required = Object.keys(peerDependencies!).filter((name) => !peerDependenciesMeta?.[name]?.optional)
  assert.deepStrictEqual([dependencies, required], [undefined, ["@effect-raft/core", "effect"]])
})
