/**
 * Reads docstrings and constants from the packages' sources, for the generated pages of docs/reference and
 * for some tests. Every `file` is relative to the folder `packages`.
 *
 * It uses regular expressions instead of a parser, and so relies on the layout that the formatter produces. A
 * function throws if it does not find what it looks for, so that a rename in the sources is noticed.
 */
import { globSync, readFileSync } from "node:fs"
import * as path from "node:path"
import { runInNewContext } from "node:vm"

/** The absolute path of the folder `packages`. */
export const packages = path.resolve(import.meta.dirname, "../../../packages")

export const read = (file: string): string => readFileSync(path.join(packages, file), "utf8")

/** The source files of all packages. */
export const listSources = (): ReadonlyArray<string> => globSync("*/src/**/*.ts", { cwd: packages })

/** A field of an object type. */
export interface Field {
  readonly name: string
  readonly isRequired: boolean
  /** The sentences of its docstring. */
  readonly sentences: ReadonlyArray<string>
}

/** A pattern that matches one docstring, and captures the text between its delimiters. */
const docstring = String.raw`/\*\*((?:(?!\*/)[^])*)\*/`

/**
 * The fields that an object type declares, without inherited ones and those of nested types. `start` is the
 * name of an interface or a type alias, or, for an anonymous type, the whole line on which it begins, without
 * the indentation.
 */
export const fieldsOf = (file: string, start: string): ReadonlyArray<Field> => {
  const fieldPattern = new RegExp(String.raw`(?:${docstring}\n)?^( *)readonly (\w+)(\?)?:`, "gm")
  const fields = Array.from(
    bodyOf(file, start).matchAll(fieldPattern),
    ([, comment, indentation, name, questionMark]) => ({
      comment,
      depth: indentation!.length,
      name: name!,
      isRequired: questionMark === undefined
    })
  )
  if (fields.length === 0) throw new Error(`packages/${file} has no fields in ${start}`)
  // The fields of a nested type are indented further than the type's own.
  const ownDepth = Math.min(...fields.map(({ depth }) => depth))
  return fields
    .filter(({ depth }) => depth === ownDepth)
    .map(({ comment, isRequired, name }) => {
      if (comment === undefined) throw new Error(`${name} of ${start} in packages/${file} has no docstring`)
      return { name, isRequired, sentences: sentencesOf(comment) }
    })
}

/** The first sentence of the docstring of an exported class or type alias. */
export const summaryOf = (file: string, name: string): string =>
  sentencesOf(findCapture(file, new RegExp(String.raw`${docstring}\nexport (?:class|type) ${name}\b`)))[0]!

/**
 * The items of the Markdown list in the docstring of a field of an exported Schema class. Each is one line,
 * and begins with "- ".
 */
export const listItemsOf = (file: string, className: string, field: string): ReadonlyArray<string> => {
  const pattern = new RegExp(String.raw`^export class ${className} [^]*?${docstring}\n  ${field}:`, "m")
  const withoutStars = findCapture(file, pattern)
    .replaceAll(/^ *\* ?/gm, "")
    .trim()
  // The further lines of a wrapped item are indented by two spaces.
  const lines = withoutStars.replaceAll(/\n {2}/g, " ").split("\n")
  const items = lines.filter((line) => line.startsWith("- "))
  if (items.length === 0) throw new Error(`${field} of ${className} in packages/${file} has no list`)
  return items
}

/** The value of a constant that is written as arithmetic, such as `4 * 1024`. It need not be exported. */
export const constantOf = (file: string, name: string): number => {
  const expression = findCapture(file, new RegExp(String.raw`const ${name} = ([\d_ ()*+]+)$`, "m"))
  return Number(runInNewContext(expression))
}

/** The lines of a type after its first one, or "" if the type is not found. `start` is as in `fieldsOf`. */
const bodyOf = (file: string, start: string): string => {
  const isName = /^\w+$/.test(start)
  const firstLine = isName
    ? String.raw`^(?:export )?(?:interface|type) ${start}\b`
    : `${start.replace("?", "\\?")}$`
  // `\1` is the indentation of the first line. A line still belongs to the type if it is empty or indented
  // further, or if it begins with the `{` or `>` of a declaration that the formatter has wrapped.
  const bodyLine = String.raw`\1[ {>].*\n|\n`
  const typePattern = new RegExp(String.raw`^( *)${firstLine}.*\n((?:${bodyLine})*)`, "m")
  return typePattern.exec(read(file))?.[2] ?? ""
}

/** The text that the first group of `pattern` captures in the file. */
const findCapture = (file: string, pattern: RegExp): string => {
  const captured = pattern.exec(read(file))?.[1]
  if (captured === undefined) throw new Error(`packages/${file} has no match for ${pattern}`)
  return captured
}

/** The sentences of a docstring, as Markdown, without its examples and tags. */
const sentencesOf = (comment: string): ReadonlyArray<string> => {
  const withoutStars = comment.replaceAll(/^ *\* ?/gm, "")
  const description = withoutStars.replace(/^(@|\*\*Example)[^]*/m, "")
  // Links become code spans. `D` is only the alias under which `StateMachine.ts` imports an internal module.
  const markdown = description.replaceAll(/\{@link\s+(?:D\.)?(.*?)\}/g, "`$1`")
  const oneLine = markdown.replaceAll(/\s+/g, " ").trim()
  // A sentence ends at a period that a space follows, and also before "Default: ".
  return oneLine.split(/(?<=\.) | (?=Default: )/)
}
