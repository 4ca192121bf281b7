/**
 * Measures how long the oldest unfinished work has waited. Work has ascending positions, such as log indexes, and is
 * finished in order.
 */

/** With this many marks, new work counts as being as old as the last mark. */
const maxMarks = 256

export class Backlog {
  /** All work up to `position`, after that of the previous mark, has waited since `sinceMillis`. */
  private readonly marks: Array<{ position: number; readonly sinceMillis: number }> = []
  private readonly resolutionMillis: number
  private readonly finished: () => number
  /** The highest position that was added. */
  end = 0

  /** Work within `resolutionMillis` shares a mark. `finished` returns the position up to which all work is finished. */
  constructor(resolutionMillis: number, finished: () => number) {
    this.resolutionMillis = resolutionMillis
    this.finished = finished
  }

  /** Adds the work up to `position`, which is after `end`. */
  add(position: number, sinceMillis: number): void {
    this.dropFinished()
    this.end = position
    const last = this.marks.at(-1)
    if (
      last !== undefined &&
      (sinceMillis - last.sinceMillis < this.resolutionMillis || this.marks.length === maxMarks)
    )
      last.position = position
    else this.marks.push({ position, sinceMillis })
  }

  /** Since when the oldest unfinished work has waited; `undefined` if there is none. */
  sinceMillis(): number | undefined {
    this.dropFinished()
    return this.marks[0]?.sinceMillis
  }

  private dropFinished(): void {
    const finished = this.finished()
    while (this.marks.length > 0 && this.marks[0]!.position <= finished) this.marks.shift()
  }
}
