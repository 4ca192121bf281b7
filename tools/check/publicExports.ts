/** Asks the compiler what the public modules of the libraries export. */
import { globSync } from "node:fs"
import * as path from "node:path"
import { API, type Checker, type Symbol } from "typescript/unstable/sync"

const root = path.resolve(import.meta.dirname, "../..")

export interface PublicExport {
  /** The package and the module, such as "node/NodeRaft". */
  readonly module: string
  readonly exported: Symbol
}

/** The symbols and the checker work only until `use` returns. */
export const withPublicExports = <A>(use: (all: ReadonlyArray<PublicExport>, checker: Checker) => A): A => {
  const api = new API({ cwd: root })
  try {
    const [project] = api.updateSnapshot({ openProject: `${root}/tools/api/tsconfig.json` }).getProjects()
    const { checker, program } = project!
    const all = globSync("!(cli)/src/[A-Z]*.ts", { cwd: `${root}/packages` })
      .toSorted()
      .flatMap((file) => {
        const source = program.getSourceFile(path.join(root, "packages", file))!
        const module = file.replace(/.src./, "/").slice(0, -3)
        return checker
          .getExportsOfModule(checker.getSymbolAtLocation(source)!)
          .map((exported) => ({ module, exported }))
      })
    return use(all, checker)
  } finally {
    api.close()
  }
}
