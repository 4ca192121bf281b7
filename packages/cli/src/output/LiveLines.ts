/**
 * _Live lines_ are a block of lines at the end of a terminal's output that is redrawn in place, such as a
 * progress line or the table of nodes of `effect-raft up`. Ordinary output appears above the block.
 * Subcommands get the live lines from {@link use}.
 *
 * After each drawing, the cursor is hidden, and rests at the start of the row below the block. To redraw, we
 * move it up by the height of the block, and write over the old lines.
 */
import * as NodeUtil from "node:util"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Equal from "effect/Equal"
import { TerminalCapabilities } from "effect/cli/TerminalCapabilities"

export interface LiveLines {
  /** Replaces the block with these lines, cut to the size of the window. An empty array erases the block. */
  readonly show: (lines: ReadonlyArray<string>) => Effect.Effect<void>
  /**
   * Leaves the block on the screen as ordinary output, and shows the cursor below it. The user of the live
   * lines must run this at the end, or the cursor stays hidden.
   */
  readonly leave: Effect.Effect<void>
  /**
   * A console whose `log` and `error` print above the block. Anything that is printed in another way moves
   * the cursor without our knowledge, so the next drawing would overwrite the wrong rows.
   */
  readonly console: Console.Console
}

/**
 * A terminal, such as `process.stdout`. Its writes must be synchronous, to stay in order with those of the
 * console. Its size changes when the user resizes the window, and is 0 if the terminal reports none.
 */
export interface Screen {
  readonly columns: number
  readonly rows: number
  readonly write: (text: string) => unknown
}

const hideCursor = "\u001b[?25l"
const showCursor = "\u001b[?25h"
const eraseRestOfLine = "\u001b[K"
const eraseBelow = "\u001b[J"

/** How the escape code for a colour begins. The code ends with the next "m". */
const colourCodeStart = "\u001b["

/**
 * Runs `f` with live lines on standard output, and with a `Console` that prints above them. If standard
 * output is not a terminal, lines can't be redrawn, so `f` gets `undefined`.
 */
export const use = <A, E, R>(
  f: (lines: LiveLines | undefined) => Effect.Effect<A, E, R>
): Effect.Effect<A, E, R> =>
  Effect.flatMap(TerminalCapabilities, ({ canAnimate }) =>
    canAnimate
      ? Effect.flatMap(make(process.stdout), (lines) =>
          Effect.provideService(f(lines), Console.Console, lines.console)
        )
      : f(undefined)
  )

/** Makes live lines on the given screen. Their `console` wraps the current `Console`. */
export const make = (screen: Screen): Effect.Effect<LiveLines> =>
  Effect.map(Console.Console, (console) => {
    /** The lines of the block as they are on the screen, directly above the cursor. */
    let drawnLines: ReadonlyArray<string> = []
    /** The width that the window had when they were drawn. */
    let drawnColumns = 0

    const draw = (lines: ReadonlyArray<string>) => {
      const fitted = fitToScreen(lines, screen)
      // Writing the same lines again would cancel a selection that the user has made with the mouse.
      if (screen.columns === drawnColumns && Equal.equals(fitted, drawnLines)) return
      // To avoid flicker, we use a single write, and don't erase the old block first. The new text overwrites
      // it, and only what remains to the right and below is erased.
      const text = fitted.map((line) => `${line}${eraseRestOfLine}\n`).join("")
      screen.write(`${hideCursor}${moveToStartOf(drawnLines, screen)}${text}${eraseBelow}`)
      drawnLines = fitted
      drawnColumns = screen.columns
    }

    /** Erases the block, calls `print`, and draws the block again below what it has printed. */
    const printAbove = (print: () => void) => {
      const lines = drawnLines
      if (lines.length === 0) return print()
      screen.write(`${moveToStartOf(lines, screen)}${eraseBelow}`)
      drawnLines = []
      print()
      draw(lines)
    }
    const overrides: Partial<Console.Console> = {
      log: (...args: ReadonlyArray<unknown>) => printAbove(() => console.log(...args)),
      error: (...args: ReadonlyArray<unknown>) => printAbove(() => console.error(...args))
    }

    return {
      show: (lines) => Effect.sync(() => draw(lines)),
      leave: Effect.sync(() => {
        drawnLines = []
        // If the user has pressed Ctrl-C, the terminal has echoed "^C" in the cursor's row. Erase that.
        screen.write(`\r${eraseBelow}${showCursor}`)
      }),
      // The other methods are inherited from the wrapped console.
      console: Object.assign(Object.create(console) as Console.Console, overrides)
    }
  })

/**
 * The escape codes that move the cursor from below the drawn lines to the start of the first one. Each line
 * fitted in one row when it was drawn. But if the window has become narrower since then, the terminal has
 * wrapped it over several rows.
 */
const moveToStartOf = (drawnLines: ReadonlyArray<string>, { columns }: Screen): string => {
  if (drawnLines.length === 0) return "\r"
  const rowsOf = (line: string) => (columns > 0 ? Math.max(1, Math.ceil(visibleWidth(line) / columns)) : 1)
  const rows = drawnLines.reduce((sum, line) => sum + rowsOf(line), 0)
  const moveUp = `\u001b[${rows}A`
  return `${moveUp}\r`
}

/**
 * Drops the lines that don't fit in the window, and shortens those that are too wide. The whole block must be
 * visible, because the cursor can't move up to a line that has scrolled out of the window. One row stays free
 * for the cursor. A height or width below 2, such as the 0 of a terminal without a size, is no limit.
 */
const fitToScreen = (lines: ReadonlyArray<string>, { columns, rows }: Screen): ReadonlyArray<string> => {
  const visibleLines = rows > 1 ? lines.slice(0, rows - 1) : lines
  return visibleLines.map((line) => (columns > 1 ? truncate(line, columns) : line))
}

/** The length of a line without its escape codes. */
const visibleWidth = (line: string): number => NodeUtil.stripVTControlCharacters(line).length

/**
 * Shortens a line that would reach the last column, and ends it with "…". That column stays empty, because
 * some terminals begin a new row as soon as it is written. All colour codes are kept, even those after the
 * cut, so that a colour is still reset.
 */
const truncate = (line: string, columns: number): string => {
  if (visibleWidth(line) < columns) return line
  // One column is for the "…", and one stays empty.
  let freeColumns = columns - 2
  // Each part but the first consists of the rest of a colour code, such as "31m", and the text after it.
  const parts = line.split(colourCodeStart).map((part, index) => {
    const codeLength = index === 0 ? 0 : part.indexOf("m") + 1
    const keptText = part.slice(codeLength, codeLength + freeColumns)
    freeColumns -= keptText.length
    return part.slice(0, codeLength) + keptText
  })
  return `${parts.join(colourCodeStart)}…`
}
