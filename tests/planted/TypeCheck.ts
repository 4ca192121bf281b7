/**
 * Type-checks the source with each bug in it. A replacement that names something that no longer exists would
 * plant a `TypeError` instead of the described bug, and every check would detect it.
 */
import { execFile } from "node:child_process"
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises"
import * as path from "node:path"
import { fileURLToPath } from "node:url"
import { type Bug, plant } from "./Bug.ts"

const root = fileURLToPath(new URL("../../", import.meta.url))

/** The compiler's errors in the files of one package, by the names of the bugs; empty if there are none. */
export const errors = async (
  packageName: NonNullable<Bug["package"]>,
  bugs: ReadonlyArray<Bug>
): Promise<string> => {
  const source = path.join(root, "packages", packageName, "src")
  // Below the package, so that imports of other packages are found.
  const folder = await mkdtemp(path.join(root, "packages", packageName, "node_modules", ".planted-"))
  try {
    const files = bugs.map(({ file }, i) => path.join(folder, "internal", file.replace(/ts$/, `${i}.ts`)))
    for (const [i, file] of files.entries()) {
      await mkdir(path.dirname(file), { recursive: true })
      await writeFile(file, plant(bugs[i]!))
    }
    const project = path.join(folder, "tsconfig.json")
    // A bug may leave an import without a use.
    const style = { noUnusedLocals: false, noFallthroughCasesInSwitch: false }
    const compilerOptions = { ...style, rootDirs: [source, folder] }
    const extended = path.join(root, "tsconfig.test.json")
    await writeFile(project, JSON.stringify({ extends: extended, compilerOptions, include: [], files }))
    const output = await compile(project)
    return output.replace(/\S*\.(\d+)\.ts(?=\()/g, (_, i: string) => `${bugs[Number(i)]!.name}: `)
  } finally {
    await rm(folder, { recursive: true })
  }
}

const compile = (project: string): Promise<string> =>
  new Promise((resolve, reject) => {
    const tsc = path.join(root, "node_modules/.bin/tsc")
    execFile(tsc, ["-p", project, "--pretty", "false"], { maxBuffer: 2 ** 26 }, (error, stdout) => {
      if (error !== null && typeof error.code !== "number") reject(error)
      else resolve(stdout)
    })
  })
