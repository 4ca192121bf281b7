/**
 * Measures how long the oldest unfinished work has been waiting. Work has ascending positions, such as log
 * indexes, and is finished in order.
 */

/** Once there are this many marks, new work counts as being as old as the last mark. */
const maxMarks = 256

export class Backlog {
  /** The work between the previous mark and `position` has been waiting since `sinceMillis`. */
  private readonly marks: Array<{ position: number; readonly sinceMillis: number }> = []
  private readonly resolutionMillis: number
  private readonly finished: () => number
  /** The highest position that was added. */
  end = 0

  /**
   * Work added within `resolutionMillis` shares a mark. `finished` returns the position up to which all work
   * is finished.
   */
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

  /** When the oldest unfinished work started waiting; `undefined` if there is none. */
  sinceMillis(): number | undefined {
    this.dropFinished()
    return this.marks[0]?.sinceMillis
  }

  private dropFinished(): void {
    const finished = this.finished()
    while (this.marks.length > 0 && this.marks[0]!.position <= finished) this.marks.shift()
  }
}
