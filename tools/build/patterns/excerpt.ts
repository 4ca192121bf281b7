/**
 * Cuts excerpts out of our TypeScript sources, for the code that the learn page quotes.
 *
 * Nothing here parses TypeScript. A declaration is found by its name, and its end by the indentation, so the
 * source must be formatted.
 */

/** Returns the number of columns by which a line is indented, or -1 if it is blank. */
const indentOf = (line: string): number => line.search(/\S/)

/** Joins the lines, without the indentation that they all share. */
const dedent = (lines: ReadonlyArray<string>): string => {
  const indent = Math.min(...lines.map(indentOf).filter((columns) => columns >= 0))
  return lines.map((line) => line.slice(indent)).join("\n")
}

/** Matches the first line of a declaration of `name`. */
const declarationStart = (name: string): RegExp => {
  const constant = `(export )?const ${name}\\b`
  const classField = `readonly ${name} =`
  // The first line of a method ends with "{", or with "(" if the parameters follow on lines of their own.
  const method = `${name}(<\\w+>)?\\((.*\\{)?$`
  return new RegExp(`^ *(${constant}|${classField}|${method})`)
}

/**
 * Returns the code of the constant, class field or method `name`, without its docstring. If the name is
 * declared several times, the least indented declaration is meant. Throws if there is none, or if several are
 * equally indented.
 */
export const declarationOf = (source: string, name: string): string => {
  const lines = source.split("\n")
  const start = declarationStart(name)
  const candidates = lines.flatMap((line, index) =>
    start.test(line) ? [{ index, indent: indentOf(line) }] : []
  )
  const [outermost, next] = candidates.toSorted((a, b) => a.indent - b.indent)
  if (outermost === undefined) throw new Error(`"${name}" is not declared`)
  if (next?.indent === outermost.indent) throw new Error(`"${name}" is declared more than once`)

  const continuesDeclaration = (line: string): boolean => {
    if (line === "" || indentOf(line) > outermost.indent) return true
    // A closing bracket at the declaration's own indentation ends its parameters or its body.
    return indentOf(line) === outermost.indent && /^ *[)}\]>]/.test(line)
  }
  const end = lines.findIndex((line, index) => index > outermost.index && !continuesDeclaration(line))
  return dedent(lines.slice(outermost.index, end === -1 ? undefined : end)).trimEnd()
}

/**
 * Returns the docstring of a top-level declaration, including its final line break, or "" if there is none.
 * `declaration` is the code that `declarationOf` has returned.
 */
export const docstringOf = (source: string, declaration: string): string => {
  const before = source.slice(0, Math.max(0, source.indexOf(declaration)))
  return before.endsWith("*/\n") ? before.slice(before.lastIndexOf("/**")) : ""
}

/**
 * Returns the lines from the first that contains `from` to the next that contains `to`, both included. Throws
 * if either is missing.
 */
export const linesBetween = (code: string, [from, to]: readonly [string, string]): string => {
  const lines = code.split("\n")
  const first = lines.findIndex((line) => line.includes(from))
  if (first === -1) throw new Error(`no line contains "${from}"`)
  const last = lines.findIndex((line, index) => index >= first && line.includes(to))
  if (last === -1) throw new Error(`no line contains "${to}"`)
  return dedent(lines.slice(first, last + 1))
}
