/**
 * Finds the source code of the rules that the stories link to, for the learn page's `rules.html`.
 *
 * A _story_ is a text in `apps/learn/stories` that the learn page plays step by step. A _rule_ is a function
 * of `@effect-raft/core` that a step illustrates. The story names it as `Module.function`, in a line such as
 * `@ Quorum.isWon`.
 */
import * as fs from "node:fs"
import * as path from "node:path"
import { declarationOf, docstringOf } from "./patterns/excerpt.ts"

const root = path.resolve(import.meta.dirname, "../..")

/** Where the module of a rule is looked for, relative to the root of the repository. */
const folders = ["raft/consensus", "machines/sessions"].map(
  (folder) => `packages/core/src/internal/${folder}`
)

/** Returns the rules that the text of a story names. */
export const rulesIn = (story: string): ReadonlySet<string> =>
  new Set(Array.from(story.matchAll(/^@ (.*)$/gm), ([, rule]) => rule!.trim()))

/**
 * Returns the file that declares a rule, and the rule's code with its docstring. Throws if the rule cannot be
 * found, which means that it was moved or renamed.
 */
export const sourceOf = (rule: string): { readonly file: string; readonly code: string } => {
  const [module = "", name = ""] = rule.split(".")
  try {
    const file = folders
      .map((folder) => `${folder}/${module}.ts`)
      .find((candidate) => fs.existsSync(path.join(root, candidate)))
    if (file === undefined) throw new Error(`${module}.ts is not in ${folders.join(" or ")}`)
    const source = fs.readFileSync(path.join(root, file), "utf8")
    const code = declarationOf(source, name)
    return { file, code: docstringOf(source, code) + code }
  } catch (cause) {
    throw new Error(`${rule} has moved: update its "@" lines in apps/learn/stories`, { cause })
  }
}
