/**
 * Reads docstrings and constants from the packages' sources. Whatever it cannot find is an error, so a rename
 * is noticed.
 */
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

/** The sentences of a docstring, without its examples and tags. */
const sentencesOf = (comment: string): ReadonlyArray<string> =>
  comment
    .replaceAll(/^ *\* ?/gm, "")
    .replace(/^(@|\*\*Example)[^]*/m, "")
    .replaceAll(/\{@link\s+(?:D\.)?(.*?)\}/g, "`$1`")
    .replaceAll(/\s+/g, " ")
    .trim()
    .split(/(?<=\.) | (?=Default: )/)

/**
 * The fields of an object type, each with the sentences of its docstring. `start` is the name of an interface
 * or a type, or else the whole first line of an anonymous type. The formatter's indentation tells where the
 * type ends, and which fields belong to a nested one.
 */
export const fieldsOf = (file: string, start: string) => {
  const head = /^\w+$/.test(start)
    ? String.raw`^(?:export )?(?:interface|type) ${start}\b`
    : `${start.replace("?", "\\?")}$`
  const [, , body = ""] =
    new RegExp(String.raw`^( *)${head}.*\n((?:\1[ {>].*\n|\n)*)`, "m").exec(read(file)) ?? []
  const fields = Array.from(
    body.matchAll(new RegExp(String.raw`(?:${docstring}\n)?^( *)readonly (\w+)(\?)?:`, "gm"))
  )
  if (fields.length === 0) throw new Error(`packages/${file} has no fields in ${start}`)
  const depth = Math.min(...fields.map(([, , indent]) => indent!.length))
  return fields
    .filter(([, , indent]) => indent!.length === depth)
    .map(([, comment, , name, optional]) => {
      if (comment === undefined) throw new Error(`${name} of ${start} in packages/${file} has no docstring`)
      return { name: name!, isRequired: optional === undefined, sentences: sentencesOf(comment) }
    })
}

/** The first sentence of the docstring of an exported class. */
export const summaryOf = (file: string, name: string): string =>
  sentencesOf(find(file, new RegExp(String.raw`${docstring}\nexport (?:class|type) ${name}\b`)))[0]!

/** The value of a constant that is written as arithmetic on numbers. It need not be exported. */
export const constantOf = (file: string, name: string): number =>
  Number(runInNewContext(find(file, new RegExp(String.raw`const ${name} = ([\d_ ()*+]+)$`, "m"))))
