/**
 * Lines at the end of the terminal that are replaced in place. Other output appears above them.
 */
import * as NodeUtil from "node:util"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Equal from "effect/Equal"
import { TerminalCapabilities } from "effect/cli/TerminalCapabilities"

export interface LiveLines {
  /** Replaces the lines. */
  readonly show: (lines: ReadonlyArray<string>) => Effect.Effect<void>
  /** Leaves the lines as they are, and shows the cursor below them. */
  readonly leave: Effect.Effect<void>
  /**
   * Prints above the lines. What is printed in another way while there are lines would be mixed with them.
   */
  readonly console: Console.Console
}

/** A terminal, such as `process.stdout`. Its writes are synchronous. */
export interface Screen {
  readonly columns: number
  readonly rows: number
  readonly write: (text: string) => unknown
}

const hideCursor = "\u001b[?25l"
const showCursor = "\u001b[?25h"
const eraseRestOfLine = "\u001b[K"
const eraseBelow = "\u001b[J"

export const make = (screen: Screen): Effect.Effect<LiveLines> =>
  Effect.map(Console.Console, (console) => {
    /** The lines on the terminal, above the cursor. */
    let drawn: ReadonlyArray<string> = []
    let drawnColumns = 0

    // One write, which erases nothing that it does not replace: nothing flickers. The same lines are not
    // written again, because that would end a selection with the mouse.
    const draw = (lines: ReadonlyArray<string>) => {
      const fitting = fit(lines, screen)
      if (screen.columns === drawnColumns && Equal.equals(fitting, drawn)) return
      const text = fitting.map((line) => `${line}${eraseRestOfLine}\n`).join("")
      screen.write(`${hideCursor}${toStart(drawn, screen)}${text}${eraseBelow}`)
      drawn = fitting
      drawnColumns = screen.columns
    }
    const above =
      (print: (...args: ReadonlyArray<unknown>) => void) =>
      (...args: ReadonlyArray<unknown>) => {
        const lines = drawn
        if (lines.length === 0) return print(...args)
        screen.write(`${toStart(lines, screen)}${eraseBelow}`)
        drawn = []
        print(...args)
        draw(lines)
      }
    const printing: Partial<Console.Console> = {
      log: above((...args) => console.log(...args)),
      error: above((...args) => console.error(...args))
    }
    return {
      show: (lines) => Effect.sync(() => draw(lines)),
      leave: Effect.sync(() => {
        drawn = []
        // The terminal prints ^C where the cursor is.
        screen.write(`\r${eraseBelow}${showCursor}`)
      }),
      console: Object.assign(Object.create(console) as Console.Console, printing)
    }
  })

/**
 * Runs an effect that can show lines on standard output, and prints above them; `undefined` if lines cannot
 * be replaced there, because it is no terminal.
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

/** Moves the cursor to the first of these lines. A terminal that has become narrower has wrapped them. */
const toStart = (drawn: ReadonlyArray<string>, { columns }: Screen): string => {
  const rows = drawn.map((line) => (columns > 0 ? Math.max(1, Math.ceil(widthOf(line) / columns)) : 1))
  return drawn.length === 0 ? "\r" : `\u001b[${rows.reduce((sum, count) => sum + count)}A\r`
}

/** The lines as far as there is space for them. Some terminals have no size, and say 0. */
const fit = (lines: ReadonlyArray<string>, { columns, rows }: Screen): ReadonlyArray<string> =>
  lines.slice(0, rows > 1 ? rows - 1 : undefined).map((line) => (columns > 1 ? cut(line, columns) : line))

const widthOf = (line: string): number => NodeUtil.stripVTControlCharacters(line).length

/** Cuts a line before the last column, after which some terminals begin a new line. Colours are kept. */
const cut = (line: string, columns: number): string => {
  if (widthOf(line) < columns) return line
  let space = columns - 2
  const parts = line.split(colour).map((part, at) => {
    const codeLength = at === 0 ? 0 : part.indexOf("m") + 1
    const text = part.slice(codeLength, codeLength + space)
    space -= text.length
    return part.slice(0, codeLength) + text
  })
  return `${parts.join(colour)}…`
}

/** The beginning of the code of a colour, which ends with "m". */
const colour = "\u001b["
