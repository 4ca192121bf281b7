/** Unpacks the libraries of two releases side by side, and lets one compiler read their declarations. */
import * as NodeFs from "node:fs"
import { API, type Symbol } from "typescript/unstable/sync"
import { root, run } from "../EarlierRelease.ts"
import * as TypeChanges from "./TypeChanges.ts"

type Side = "before" | "after"

interface Manifest {
  readonly name: string
  readonly exports: Readonly<Record<string, string | Readonly<Record<string, string>>>>
}

const readManifest = (folder: string) =>
  JSON.parse(NodeFs.readFileSync(`${folder}/package.json`, "utf8")) as Manifest

/** The folder with one side's packages. */
export const packagesOf = (directory: string, side: Side) => `${directory}/${side}/node_modules/@effect-raft`

/** Builds and packs the libraries of a checkout, and unpacks them as one side. */
export const unpack = (checkout: string, directory: string, side: Side): void => {
  const pnpm = (...args: ReadonlyArray<string>) => run(checkout, "npx", "-y", "pnpm@12", ...args)
  const archives = `${directory}/${side}`
  pnpm("exec", "tsc", "-b", "tsconfig.packages.json")
  pnpm("-r", "--filter=./packages/*", "--filter=!./packages/cli", "pack", "--pack-destination", archives)
  NodeFs.mkdirSync(packagesOf(directory, side), { recursive: true })
  for (const archive of NodeFs.globSync("*.tgz", { cwd: archives })) {
    run(archives, "tar", "-xzf", archive)
    // The compiler takes two packages with the same name and version for one.
    const manifest = { ...readManifest(`${archives}/package`), version: `0.0.0-${side}` }
    NodeFs.writeFileSync(`${archives}/package/package.json`, JSON.stringify(manifest))
    NodeFs.renameSync(`${archives}/package`, `${archives}/node_modules/${manifest.name}`)
  }
}

/** Each public module, such as "kv/Kv", with its declaration file. */
const listModules = (packages: string) =>
  NodeFs.readdirSync(packages).flatMap((name) =>
    Object.entries(readManifest(`${packages}/${name}`).exports)
      .filter(([entry]) => !entry.startsWith("./unstable"))
      .flatMap(([entry, target]) =>
        Object.entries(typeof target === "string" ? { default: target } : target).map(
          ([condition, file]) => ({
            module: name + entry.slice(1) + (condition === "default" ? "" : ` (${condition})`),
            file: `${packages}/${name}/${file.slice(2, -3)}.d.ts`
          })
        )
      )
  )

/** One line for each change between the two sides that can break a user's code. */
export const findChanges = (directory: string): ReadonlyArray<string> => {
  const [before, after] = [
    listModules(packagesOf(directory, "before")),
    listModules(packagesOf(directory, "after"))
  ]
  // Both sides get today's Effect, so that its types are identical.
  if (!NodeFs.existsSync(`${directory}/node_modules`))
    NodeFs.symlinkSync(`${root}/node_modules`, `${directory}/node_modules`)
  const config = {
    extends: `${root}/tsconfig.base.json`,
    compilerOptions: { lib: ["es2024", "dom"], types: ["node"] },
    files: [...before, ...after].map(({ file }) => file)
  }
  NodeFs.writeFileSync(`${directory}/tsconfig.json`, JSON.stringify(config))
  const api = new API({ cwd: directory })
  try {
    const { checker, program } = api
      .updateSnapshot({ openProject: `${directory}/tsconfig.json` })
      .getProjects()[0]!
    const load = (modules: typeof before): ReadonlyMap<string, Symbol> =>
      new Map(
        modules.map(({ file, module }) => [
          module,
          checker.getSymbolAtLocation(program.getSourceFile(file)!)!
        ])
      )
    return TypeChanges.find(checker, load(before), load(after))
  } finally {
    api.close()
  }
}
