/**
 * Loads copies of the source with a planted bug, without changing any file. `hunter.ts` uses this to try many
 * bugs in one process, and `preload.ts` to plant a bug in a whole program.
 *
 * Node.js treats URLs with different query strings as different modules. So importing a module with
 * `?planted=<name of a bug>` loads a separate copy of it. The hooks below add the same parameter to every
 * module of this repository that the copy imports, and change the text of the one file that has the bug.
 * Dependencies in `node_modules` are shared, and a module that is imported without the parameter has no bug.
 *
 * The import fails if no bug has that name, or if the text that the bug replaces does not occur exactly once.
 */
import { registerHooks } from "node:module"
import { sourceUrlOf, plant } from "./Bug.ts"
import { bugNamed } from "./bugs.ts"

/** The query parameter of a module's URL that names the bug. */
const bugParameter = "planted"

/** The file URL of the repository's root, with a trailing slash. */
export const repositoryUrl = new URL("../../", import.meta.url).href

const isOwnModule = (moduleUrl: string): boolean =>
  moduleUrl.startsWith(repositoryUrl) && !moduleUrl.includes("/node_modules/")

/** The name of the bug in a module's URL, or `undefined` if the module is not such a copy. */
const bugNameIn = (moduleUrl: string | undefined): string | undefined => {
  if (moduleUrl === undefined || !moduleUrl.startsWith("file:")) return undefined
  return new URL(moduleUrl).searchParams.get(bugParameter) ?? undefined
}

/** The URL that imports a copy of this module, and of what it imports, with the named bug planted. */
export const withBug = (moduleUrl: string, bugName: string): string => {
  const url = new URL(moduleUrl)
  url.searchParams.set(bugParameter, bugName)
  return url.href
}

/** Registers the module hooks for this process. Call it before importing a URL from `withBug`. */
export const install = (): void => {
  registerHooks({
    // Pass the importer's bug on to the module that it imports.
    resolve: (specifier, context, nextResolve) => {
      const resolved = nextResolve(specifier, context)
      const bugName = bugNameIn(context.parentURL)
      if (bugName === undefined || !isOwnModule(resolved.url)) return resolved
      return { ...resolved, url: withBug(resolved.url, bugName) }
    },
    // Replace the source of the file that the bug is in. All other copies keep their text.
    load: (moduleUrl, context, nextLoad) => {
      const loaded = nextLoad(moduleUrl, context)
      const bug = bugNamed(bugNameIn(moduleUrl))
      if (bug === undefined) return loaded
      const [fileUrl] = moduleUrl.split("?")
      return fileUrl === sourceUrlOf(bug) ? { ...loaded, source: plant(bug) } : loaded
    }
  })
}
