/** Cuts a function out of formatted TypeScript, by its name and its indentation. */

const indentOf = (line: string): number => line.search(/\S/)

const dedent = (lines: ReadonlyArray<string>): string => {
  const indent = Math.min(...lines.map(indentOf).filter((columns) => columns >= 0))
  return lines.map((line) => line.slice(indent)).join("\n")
}

/** The constant or method `name`, without its docstring. Throws unless exactly one is outermost. */
export const declarationOf = (source: string, name: string): string => {
  const lines = source.split("\n")
  const head = new RegExp(`^ *((export )?const ${name}\\b|readonly ${name} =|${name}(<\\w+>)?\\((.*\\{)?$)`)
  const heads = lines.flatMap((line, at) => (head.test(line) ? [{ at, indent: indentOf(line) }] : []))
  const [first, second] = heads.toSorted((a, b) => a.indent - b.indent)
  if (first === undefined) throw new Error(`"${name}" is not declared`)
  if (second?.indent === first.indent) throw new Error(`"${name}" is declared more than once`)
  const isInside = (line: string) =>
    line === "" ||
    indentOf(line) > first.indent ||
    (indentOf(line) === first.indent && /^ *[)}\]>]/.test(line))
  const end = lines.findIndex((line, at) => at > first.at && !isInside(line))
  return dedent(lines.slice(first.at, end === -1 ? undefined : end)).trimEnd()
}

/** The docstring before a top-level declaration, with its line break; empty if there is none. */
export const docstringOf = (source: string, declaration: string): string => {
  const before = source.slice(0, Math.max(0, source.indexOf(declaration)))
  return before.endsWith("*/\n") ? before.slice(before.lastIndexOf("/**")) : ""
}

/** The lines from the first that contains `from` to the next that contains `to`. Throws if one is missing. */
export const linesBetween = (code: string, [from, to]: readonly [string, string]): string => {
  const lines = code.split("\n")
  const first = lines.findIndex((line) => line.includes(from))
  const last = lines.findIndex((line, at) => at >= first && line.includes(to))
  if (first === -1 || last === -1) throw new Error(`no line contains "${first === -1 ? from : to}"`)
  return dedent(lines.slice(first, last + 1))
}
