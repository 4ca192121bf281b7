/** A terminal for tests: it shows what its user would see. It knows only the codes that `LiveLines` uses. */

interface Row {
  text: string
  /** Whether the line continues in the next row. */
  isWrapped: boolean
}

export class Screen {
  columns: number
  rows: number
  isCursorShown = true
  private lines: Array<Row> = [{ text: "", isWrapped: false }]
  private row = 0
  private column = 0

  constructor(columns: number, rows: number) {
    this.columns = columns
    this.rows = rows
  }

  write(text: string): void {
    const [first = "", ...others] = text.split("\u001b[")
    this.print(first)
    for (const other of others) {
      const codeLength = other.search(/[A-Za-z]/) + 1
      this.obey(other.slice(0, codeLength - 1), other[codeLength - 1]!)
      this.print(other.slice(codeLength))
    }
  }

  /** What stands on it, without empty lines at the end. */
  get text(): string {
    return this.lines
      .map(({ text }) => text.trimEnd())
      .join("\n")
      .trimEnd()
  }

  /** Changes the width, and wraps the lines again as most terminals do. The cursor is in the last row. */
  resize(columns: number): void {
    this.columns = columns
    const whole: Array<string> = []
    let isContinued = false
    for (const { isWrapped, text } of this.lines) {
      if (isContinued) whole.push(whole.pop()! + text)
      else whole.push(text)
      isContinued = isWrapped
    }
    this.lines = whole.flatMap((line) => {
      const parts = line.match(new RegExp(`.{1,${columns}}`, "gu")) ?? [""]
      return parts.map((text, at) => ({ text, isWrapped: at < parts.length - 1 }))
    })
    this.row = this.lines.length - 1
  }

  private print(text: string): void {
    for (const character of text) {
      if (character === "\r") this.column = 0
      else if (character === "\n") this.goDown(false)
      else this.put(character)
    }
  }

  private put(character: string): void {
    if (this.column === this.columns) this.goDown(true)
    const line = this.lines[this.row]!
    line.text =
      line.text.slice(0, this.column).padEnd(this.column) + character + line.text.slice(this.column + 1)
    this.column++
  }

  private goDown(isWrapped: boolean): void {
    this.lines[this.row]!.isWrapped = isWrapped
    this.row++
    this.column = 0
    if (this.row === this.lines.length) this.lines.push({ text: "", isWrapped: false })
  }

  private obey(parameter: string, command: string): void {
    const line = this.lines[this.row]!
    if (command === "A") this.row = Math.max(0, this.row - Number(parameter))
    else if (command === "K") line.text = line.text.slice(0, this.column)
    else if (command === "J") {
      line.text = line.text.slice(0, this.column)
      this.lines.length = this.row + 1
    } else if (parameter === "?25") this.isCursorShown = command === "h"
    else if (command !== "m") throw new Error(`unknown code ${parameter}${command}`)
  }
}
