/** Reads docstrings and constants from the packages' sources. Whatever it cannot find is an error, so a rename is noticed. */
import { readFileSync } from "node:fs"
import * as path from "node:path"
import { runInNewContext } from "node:vm"

export const packages = path.resolve(import.meta.dirname, "../../../packages")

export const read = (file: string): string => readFileSync(path.join(packages, file), "utf8")

const find = (file: string, pattern: RegExp): string => {
  const [, found] = pattern.exec(read(file)) ?? []
  if (found === undefined) throw new Error(`packages/${file} has no match for ${pattern}`)
  return found
}

const docstring = String.raw`/\*\*((?:(?!\*/)[^])*)\*/`

/** The sentences of a docstring, without its tags. */
const sentencesOf = (comment: string): ReadonlyArray<string> =>
  comment
    .replaceAll(/^ *\* ?/gm, "")
    .replace(/^@[^]*/m, "")
    .replaceAll(/\{@link (.*?)\}/g, "`$1`")
    .replaceAll(/\s+/g, " ")
    .trim()
    .split(/(?<=\.) /)

/** The fields of an exported interface, each with the sentences of its docstring. */
export const fieldsOf = (file: string, name: string) =>
  Array.from(
    find(file, new RegExp(String.raw`^export interface ${name}\b([^]*?)^\}`, "m")).matchAll(
      new RegExp(String.raw`(?:${docstring}\s*)?readonly (\w+)(\?)?:`, "g")
    ),
    ([, comment, field, optional]) => {
      if (comment === undefined) throw new Error(`${name}.${field} in packages/${file} has no docstring`)
      return { name: field!, isRequired: optional === undefined, sentences: sentencesOf(comment) }
    }
  )

/** The first sentence of the docstring of an exported class. */
export const summaryOf = (file: string, name: string): string =>
  sentencesOf(find(file, new RegExp(String.raw`${docstring}\nexport class ${name}\b`)))[0]!

/** The value of a constant that is written as arithmetic on numbers. It need not be exported. */
export const constantOf = (file: string, name: string): number =>
  Number(runInNewContext(find(file, new RegExp(String.raw`const ${name} = ([\d_ ()*+]+)$`, "m"))))
