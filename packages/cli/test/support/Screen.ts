/**
 * A fake terminal, which turns output with escape codes into the text that a user would see. It knows only
 * the codes that `LiveLines` uses, and throws on any other. It accepts colours, but does not record them.
 *
 * A _row_ is as wide as the window. A _line_ of output that is longer wraps over several rows. Rows never
 * scroll out of sight, so `text` includes what a real terminal would have in its scrollback.
 */

interface Row {
  text: string
  /** Whether the line continues in the next row. */
  isWrapped: boolean
}

/** How each escape code begins. An optional parameter follows, and then a letter that names the command. */
const codeStart = "\u001b["

export class Screen {
  /** The width of the window. */
  columns: number
  /** The height of the window. It is only there for the code under test to read. */
  rows: number
  isCursorShown = true
  /** All rows, from top to bottom. */
  private content: Array<Row> = [{ text: "", isWrapped: false }]
  /** The index in `content` of the row that has the cursor. */
  private cursorRow = 0
  /** Counts from 0. It equals `columns` if the row is full, and the next character then begins a new row. */
  private cursorColumn = 0

  constructor(columns: number, rows: number) {
    this.columns = columns
    this.rows = rows
  }

  /** Prints text, and obeys the escape codes in it. A code must not be split between two calls. */
  write(text: string): void {
    // Each part consists of the rest of a code, such as "2A", and the plain text after it.
    const [leadingText = "", ...parts] = text.split(codeStart)
    this.print(leadingText)
    for (const part of parts) {
      const commandIndex = part.search(/[A-Za-z]/)
      this.obey(part.slice(0, commandIndex), part[commandIndex]!)
      this.print(part.slice(commandIndex + 1))
    }
  }

  /** The rows, separated by line breaks, without trailing spaces and without empty rows at the end. */
  get text(): string {
    return this.content
      .map(({ text }) => text.trimEnd())
      .join("\n")
      .trimEnd()
  }

  /**
   * Changes the width, and wraps the lines again as most terminals do. The cursor ends up in the last row.
   */
  resize(columns: number): void {
    this.columns = columns

    // Join the wrapped rows into their lines.
    const lines: Array<string> = []
    let continuesLastLine = false
    for (const { isWrapped, text } of this.content) {
      if (continuesLastLine) lines.push(lines.pop()! + text)
      else lines.push(text)
      continuesLastLine = isWrapped
    }

    // Cut each line into rows of the new width. An empty line still takes one row.
    this.content = lines.flatMap((line) => {
      const rowTexts = line.match(new RegExp(`.{1,${columns}}`, "gu")) ?? [""]
      return rowTexts.map((text, index) => ({ text, isWrapped: index < rowTexts.length - 1 }))
    })
    this.cursorRow = this.content.length - 1
  }

  /** Prints text that has no escape codes. */
  private print(text: string): void {
    for (const character of text) {
      if (character === "\r") this.cursorColumn = 0
      else if (character === "\n") this.moveToNextRow({ isWrapped: false })
      else this.overwriteAtCursor(character)
    }
  }

  private overwriteAtCursor(character: string): void {
    if (this.cursorColumn === this.columns) this.moveToNextRow({ isWrapped: true })
    const row = this.content[this.cursorRow]!
    const before = row.text.slice(0, this.cursorColumn).padEnd(this.cursorColumn)
    const after = row.text.slice(this.cursorColumn + 1)
    row.text = before + character + after
    this.cursorColumn++
  }

  /** `isWrapped` says whether the cursor leaves its row because that is full, and not at a line break. */
  private moveToNextRow({ isWrapped }: { isWrapped: boolean }): void {
    this.content[this.cursorRow]!.isWrapped = isWrapped
    this.cursorRow++
    this.cursorColumn = 0
    if (this.cursorRow === this.content.length) this.content.push({ text: "", isWrapped: false })
  }

  private obey(parameter: string, command: string): void {
    const row = this.content[this.cursorRow]!
    if (command === "A") {
      // Move the cursor up.
      this.cursorRow = Math.max(0, this.cursorRow - Number(parameter))
    } else if (command === "K") {
      // Erase the rest of the row.
      row.text = row.text.slice(0, this.cursorColumn)
    } else if (command === "J") {
      // Erase the rest of the row, and all rows below it.
      row.text = row.text.slice(0, this.cursorColumn)
      this.content.length = this.cursorRow + 1
    } else if (parameter === "?25") {
      // "?25h" shows the cursor, and "?25l" hides it.
      this.isCursorShown = command === "h"
    } else if (command !== "m") {
      // "m" sets a colour, which is ignored.
      throw new Error(`unknown code ${parameter}${command}`)
    }
  }
}
