/**
 * Text in columns.
 */
import * as NodeUtil from "node:util"
import * as DateTime from "effect/DateTime"
import * as Option from "effect/Option"

/** Rows of cells as lines, each column as wide as its widest cell. Cells can have colours. */
export const format = (rows: ReadonlyArray<ReadonlyArray<string>>): string => {
  const widths: Array<number> = []
  for (const row of rows) {
    for (const [at, cell] of row.entries()) widths[at] = Math.max(widths[at] ?? 0, widthOf(cell))
  }
  return rows
    .map((row) =>
      row
        .map((cell, at) => cell + " ".repeat((widths[at] ?? 0) - widthOf(cell)))
        .join("  ")
        .trimEnd()
    )
    .join("\n")
}

/** Errors, keys and names come from applications, and must not break lines or control the terminal. */
export const sanitize = (text: string): string => text.replaceAll(/\p{Cc}+/gu, " ")

export const formatUntrusted = (rows: ReadonlyArray<ReadonlyArray<string>>): string =>
  format(rows.map((row) => row.map(sanitize)))

/** Times are in UTC. */
export const formatTime = (millis: number): string =>
  Option.match(DateTime.make(millis), {
    onNone: () => String(millis),
    onSome: (at) => DateTime.formatIso(at).replace(/\.\d+Z$/, "Z")
  })

const widthOf = (cell: string): number => NodeUtil.stripVTControlCharacters(cell).length
