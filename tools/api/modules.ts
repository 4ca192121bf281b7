/**
 * A plugin for TypeDoc: a module has the name by which it is imported, and begins with the comment at the top
 * of its file. Otherwise each file would need a tag with its name.
 */
import { readFileSync } from "node:fs"
import { createRequire } from "node:module"

interface Module {
  name: string
  comment?: unknown
  readonly sources?: ReadonlyArray<{ readonly fullFileName: string }>
}

interface Application {
  readonly converter: {
    readonly on: (
      event: "resolveBegin",
      listener: (context: { readonly project: { readonly children?: ReadonlyArray<Module> } }) => void
    ) => void
  }
}

/**
 * TypeDoc is not installed here, because it needs an older TypeScript. So its modules are those of the
 * running program.
 */
const { Comment } = createRequire(process.argv[1]!)("typedoc/models") as {
  readonly Comment: new (parts: ReadonlyArray<{ readonly kind: "text"; readonly text: string }>) => unknown
}

const describe = (module: Module): void => {
  const file = module.sources?.[0]?.fullFileName ?? ""
  const [, name, path] = /packages\/([^/]+)\/src\/(.*)\.ts$/.exec(file) ?? []
  if (path === undefined) throw new Error(`The module ${module.name} has no file in packages`)
  module.name = `@effect-raft/${name}/${path}`
  const [, comment] = /^\/\*\*([^]*?)\*\//.exec(readFileSync(file, "utf8")) ?? []
  if (comment === undefined) throw new Error(`${file} does not begin with a comment that says what it is for`)
  module.comment = new Comment([{ kind: "text", text: comment.replaceAll(/^ *\* ?/gm, "").trim() }])
}

export const load = ({ converter }: Application): void =>
  converter.on("resolveBegin", ({ project }) => project.children?.forEach(describe))
