/**
 * Asks the TypeScript compiler what the public modules of our libraries export. `public-names.ts` and
 * `tests/options/PublicOptions.ts` use it.
 *
 * A public module is a file directly in a package's `src` whose name starts with a capital letter, which
 * leaves out `index.ts` and the `unstable` entry points. The package `cli` is a program, and has none.
 */
import { globSync } from "node:fs"
import * as path from "node:path"
import { API, type Checker, type Symbol } from "typescript/sync"

const root = path.resolve(import.meta.dirname, "../..")

export interface PublicExport {
  /** The package and the module, such as "node/NodeRaft". */
  readonly module: string
  readonly exported: Symbol
}

/** Turns "node/src/NodeRaft.ts" into "node/NodeRaft". On Windows, the path has backslashes. */
const toModuleName = (file: string): string => file.replace(/[/\\]src[/\\]/, "/").replace(/\.ts$/, "")

/**
 * Calls `use` with all public exports and the type checker, and returns its result. The compiler is closed
 * afterwards, so the symbols and the checker work only until `use` returns.
 */
export const withPublicExports = <A>(
  use: (publicExports: ReadonlyArray<PublicExport>, checker: Checker) => A
): A => {
  const compiler = new API({ cwd: root })
  try {
    // This project includes the sources of all libraries.
    const [project] = compiler
      .createSnapshot({ openProjects: [`${root}/tools/api/tsconfig.json`] })
      .getProjects()
    const { checker, program } = project!
    const moduleFiles = globSync("!(cli)/src/[A-Z]*.ts", { cwd: `${root}/packages` }).toSorted()
    const publicExports = moduleFiles.flatMap((file) => {
      const source = program.getSourceFile(path.join(root, "packages", file))!
      const moduleSymbol = checker.getSymbolAtLocation(source)!
      const module = toModuleName(file)
      return checker.getExportsOfModule(moduleSymbol).map((exported) => ({ module, exported }))
    })
    return use(publicExports, checker)
  } finally {
    compiler.close()
  }
}
