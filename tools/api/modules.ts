/**
 * A TypeDoc plugin for the API reference, which `pnpm docs:build` generates.
 *
 * It gives each module the name by which users import it, such as `@effect-raft/core/RaftConfig`, and takes
 * the module's description from the comment at the top of its file. Without the plugin, each file would need
 * a `@module` tag with its name.
 *
 * The workspace does not install TypeDoc, because TypeDoc needs an older TypeScript. So this file cannot
 * import it, and declares the few types that it needs.
 */
import { readFileSync } from "node:fs"
import { createRequire } from "node:module"

/** A module of the API reference, as TypeDoc represents it. */
interface Module {
  name: string
  comment?: unknown
  readonly sources?: ReadonlyArray<{ readonly fullFileName: string }>
}

/** The running TypeDoc. It emits `resolveBegin` once it has read all modules. */
interface Application {
  readonly converter: {
    readonly on: (
      event: "resolveBegin",
      listener: (context: { readonly project: { readonly children?: ReadonlyArray<Module> } }) => void
    ) => void
  }
}

// Load TypeDoc's `Comment` class from the installation that is running this plugin.
const { Comment } = createRequire(process.argv[1]!)("typedoc/models") as {
  readonly Comment: new (parts: ReadonlyArray<{ readonly kind: "text"; readonly text: string }>) => unknown
}

/** Throws if the module is not in a package, or if its file does not begin with a comment. */
const setNameAndDescription = (module: Module): void => {
  const file = module.sources?.[0]?.fullFileName ?? ""
  const [, packageName, modulePath] = /packages\/([^/]+)\/src\/(.*)\.ts$/.exec(file) ?? []
  if (modulePath === undefined) throw new Error(`The module ${module.name} has no file in packages`)
  module.name = `@effect-raft/${packageName}/${modulePath}`

  const [, header] = /^\/\*\*([^]*?)\*\//.exec(readFileSync(file, "utf8")) ?? []
  if (header === undefined) throw new Error(`${file} does not begin with a comment that says what it is for`)
  const withoutAsterisks = header.replaceAll(/^ *\* ?/gm, "").trim()
  module.comment = new Comment([{ kind: "text", text: withoutAsterisks }])
}

/** The entry point that TypeDoc calls in each plugin. */
export const load = ({ converter }: Application): void =>
  converter.on("resolveBegin", ({ project }) => project.children?.forEach(setNameAndDescription))
