/**
 * Type-checks the sources with each planted bug in them, for `planted.hunt.ts`.
 *
 * After a rename in the sources, a bug's `replace` text may use a name that no longer exists. The changed
 * code would then simply throw. The hunt would count that as a detection, without having tested the described
 * bug.
 */
import { execFile } from "node:child_process"
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises"
import * as path from "node:path"
import { fileURLToPath } from "node:url"
import { type Bug, plant } from "./Bug.ts"

const root = fileURLToPath(new URL("../../", import.meta.url))

/** Matches the path in an error such as `…/Election.7.ts(12,3): error …`, and captures the copy's number. */
const pathOfCopy = /\S*\.(\d+)\.ts(?=\()/g

/**
 * Returns the compiler's errors for `bugs`, which must all be in the named package, or "" if there are none.
 * An error in a changed file begins with the name of its bug.
 *
 * One run of the compiler checks them all. Each bug gets a numbered copy of its file in a temporary folder:
 * for example, `bugs[7]` in `Election.ts` becomes `Election.7.ts`.
 */
export const errors = async (
  packageName: NonNullable<Bug["package"]>,
  bugs: ReadonlyArray<Bug>
): Promise<string> => {
  const sourceFolder = path.join(root, "packages", packageName, "src")
  // The folder is inside the package, so that the copies can import the package's dependencies.
  const folder = await mkdtemp(path.join(root, "packages", packageName, "node_modules", ".planted-"))
  try {
    const files: Array<string> = []
    for (const [index, bug] of bugs.entries()) {
      const copy = path.join(folder, "internal", bug.file.replace(/ts$/, `${index}.ts`))
      await mkdir(path.dirname(copy), { recursive: true })
      await writeFile(copy, plant(bug))
      files.push(copy)
    }

    const project = path.join(folder, "tsconfig.json")
    const compilerOptions = {
      // A bug may leave an import unused, or let a `case` fall through.
      noUnusedLocals: false,
      noFallthroughCasesInSwitch: false,
      // This resolves the relative imports of a copy to the unchanged sources.
      rootDirs: [sourceFolder, folder]
    }
    const extended = path.join(root, "tsconfig.test.json")
    await writeFile(project, JSON.stringify({ extends: extended, compilerOptions, include: [], files }))

    const output = await compile(project)
    return output.replace(pathOfCopy, (_, index: string) => `${bugs[Number(index)]!.name}: `)
  } finally {
    await rm(folder, { recursive: true })
  }
}

/** Runs `tsc`, and returns its output. Type errors don't make this reject. */
const compile = (project: string): Promise<string> =>
  new Promise((resolve, reject) => {
    const tsc = path.join(root, "node_modules/.bin/tsc")
    execFile(tsc, ["-p", project, "--pretty", "false"], { maxBuffer: 2 ** 26 }, (error, stdout) => {
      // A numeric `code` is the compiler's exit code. Anything else means that it didn't run to its end.
      if (error !== null && typeof error.code !== "number") reject(error)
      else resolve(stdout)
    })
  })
