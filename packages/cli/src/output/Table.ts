/**
 * Formats the tables that the CLI prints, as text in aligned columns, and prepares text and times for their
 * cells.
 */
import * as NodeUtil from "node:util"
import * as DateTime from "effect/DateTime"
import * as Option from "effect/Option"
import * as TerminalText from "./TerminalText.ts"

/**
 * Lays out the rows as lines, with each column as wide as its widest cell, and two spaces between columns.
 * Rows may differ in length.
 *
 * Cells are printed as they are, so they may contain colour codes. For text that an application has supplied,
 * use {@link formatUntrusted}.
 */
export const format = (rows: ReadonlyArray<ReadonlyArray<string>>): string => {
  const columnWidths: Array<number> = []
  for (const row of rows) {
    for (const [column, cell] of row.entries()) {
      columnWidths[column] = Math.max(columnWidths[column] ?? 0, visibleWidth(cell))
    }
  }
  // `padEnd` would count the characters of colour codes too.
  const pad = (cell: string, column: number) =>
    cell + " ".repeat((columnWidths[column] ?? 0) - visibleWidth(cell))
  return rows.map((row) => row.map(pad).join("  ").trimEnd()).join("\n")
}

/** Like {@link format}, but escapes each cell first. */
export const formatUntrusted = (rows: ReadonlyArray<ReadonlyArray<string>>): string =>
  format(rows.map((row) => row.map(TerminalText.escape)))

/**
 * Formats milliseconds since the epoch as a time in UTC, to the second, such as "2026-03-01T14:30:00Z". A
 * number outside the range of dates is printed as it is.
 */
export const formatTime = (millis: number): string =>
  Option.match(DateTime.make(millis), {
    onNone: () => String(millis),
    onSome: (time) => DateTime.formatIso(time).replace(/\.\d+Z$/, "Z")
  })

/** The length of a cell without its escape codes. */
const visibleWidth = (cell: string): number => NodeUtil.stripVTControlCharacters(cell).length
