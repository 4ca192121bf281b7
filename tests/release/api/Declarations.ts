/**
 * Finds the breaking changes between the type declarations of two releases, for `declarations.api.test.ts`.
 *
 * The two releases are the _sides_ "before" and "after". `unpack` puts the libraries of each side into one
 * working directory. `findChanges` then loads both into a single instance of the compiler, which lets
 * TypeChanges.ts compare their types.
 */
import * as NodeFs from "node:fs"
import { API, type Symbol } from "typescript/sync"
import { root, run } from "../EarlierRelease.ts"
import * as TypeChanges from "./TypeChanges.ts"

type Side = "before" | "after"

/** The fields of a `package.json` that we read. */
interface Manifest {
  readonly name: string
  /** Each entry, such as "./Kv", has either one file, or a file for each condition, such as "browser". */
  readonly exports: Readonly<Record<string, string | Readonly<Record<string, string>>>>
}

const readManifest = (folder: string) =>
  JSON.parse(NodeFs.readFileSync(`${folder}/package.json`, "utf8")) as Manifest

/** The folder with one side's packages, within the working directory. */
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
    // The compiler would treat two packages with the same name and version as one, so each side gets a
    // version of its own.
    const manifest = { ...readManifest(`${archives}/package`), version: `0.0.0-${side}` }
    NodeFs.writeFileSync(`${archives}/package/package.json`, JSON.stringify(manifest))
    NodeFs.renameSync(`${archives}/package`, `${archives}/node_modules/${manifest.name}`)
  }
}

interface PublicModule {
  /** Its name in the reports, such as "kv/Kv". A condition other than "default" follows in parentheses. */
  readonly name: string
  readonly declarationFile: string
}

/** Lists the modules that the packages in this folder export. We promise nothing for the unstable ones. */
const listModules = (packagesFolder: string): ReadonlyArray<PublicModule> => {
  const modules: Array<PublicModule> = []
  for (const packageName of NodeFs.readdirSync(packagesFolder)) {
    const folder = `${packagesFolder}/${packageName}`
    for (const [entry, target] of Object.entries(readManifest(folder).exports)) {
      if (entry.startsWith("./unstable")) continue
      const filesByCondition = typeof target === "string" ? { default: target } : target
      for (const [condition, file] of Object.entries(filesByCondition)) {
        const subpath = entry.slice(".".length)
        const conditionSuffix = condition === "default" ? "" : ` (${condition})`
        const fileStem = file.slice("./".length, -".js".length)
        modules.push({
          name: packageName + subpath + conditionSuffix,
          declarationFile: `${folder}/${fileStem}.d.ts`
        })
      }
    }
  }
  return modules
}

/** Returns one line for each change that can break a user's code. Both sides must be in `directory`. */
export const findChanges = (directory: string): ReadonlyArray<string> => {
  const before = listModules(packagesOf(directory, "before"))
  const after = listModules(packagesOf(directory, "after"))
  // Both sides get today's Effect, so that its types are identical.
  if (!NodeFs.existsSync(`${directory}/node_modules`))
    NodeFs.symlinkSync(`${root}/node_modules`, `${directory}/node_modules`)
  const config = {
    extends: `${root}/tsconfig.base.json`,
    compilerOptions: { lib: ["es2025", "dom"], types: ["node"] },
    files: [...before, ...after].map(({ declarationFile }) => declarationFile)
  }
  NodeFs.writeFileSync(`${directory}/tsconfig.json`, JSON.stringify(config))
  const api = new API({ cwd: directory })
  try {
    const { checker, program } = api
      .createSnapshot({ openProjects: [`${directory}/tsconfig.json`] })
      .getProjects()[0]!
    const symbolsByName = (modules: ReadonlyArray<PublicModule>): ReadonlyMap<string, Symbol> =>
      new Map(
        modules.map(({ declarationFile, name }) => [
          name,
          checker.getSymbolAtLocation(program.getSourceFile(declarationFile)!)!
        ])
      )
    return TypeChanges.find(checker, symbolsByName(before), symbolsByName(after))
  } finally {
    api.close()
  }
}
