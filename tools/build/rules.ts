/** The functions of the node to which the steps of the stories link, with lines such as `@ Quorum.isWon`. */
import * as fs from "node:fs"
import * as path from "node:path"
import { declarationOf, docstringOf } from "./patterns/excerpt.ts"

const root = path.resolve(import.meta.dirname, "../..")
const folders = ["raft/consensus", "machines/sessions"].map(
  (folder) => `packages/core/src/internal/${folder}`
)

/** The rules that a story names, each once. */
export const rulesIn = (story: string): ReadonlySet<string> =>
  new Set(Array.from(story.matchAll(/^@ (.*)$/gm), ([, rule]) => rule!.trim()))

/** The current source of a rule, with its docstring. Throws if it has moved. */
export const sourceOf = (rule: string): { readonly file: string; readonly code: string } => {
  const [module = "", name = ""] = rule.split(".")
  try {
    const file = folders
      .map((folder) => `${folder}/${module}.ts`)
      .find((file) => fs.existsSync(path.join(root, file)))
    if (file === undefined) throw new Error(`${module}.ts is not in ${folders.join(" or ")}`)
    const source = fs.readFileSync(path.join(root, file), "utf8")
    const code = declarationOf(source, name)
    return { file, code: docstringOf(source, code) + code }
  } catch (cause) {
    throw new Error(`${rule} has moved: update its "@" lines in apps/learn/stories`, { cause })
  }
}
