/**
 * Measures how long the oldest unfinished work has been waiting. `Health` uses it for entries that are not
 * yet applied, and for writes that are not yet durable. The work must have ascending positions, such as log
 * indexes, and must be finished in order.
 *
 * To bound its memory, a backlog combines work into groups, and remembers only when the oldest work of each
 * group began to wait. So it may overstate the age of the work, but does not understate it.
 */

/** Once there are this many groups, new work joins the last one, however old that is. */
const maxGroups = 256

/** The work after the previous group, up to `lastPosition`. */
interface Group {
  lastPosition: number
  readonly sinceMillis: number
}

export class Backlog {
  /** Oldest first. Finished groups are dropped at the next call of a method. */
  private readonly groups: Array<Group> = []
  private readonly resolutionMillis: number
  private readonly finishedPosition: () => number
  /** The highest position that was added. */
  end = 0

  /**
   * Work that begins to wait within `resolutionMillis` of the last group joins that group. `finishedPosition`
   * returns the position up to which all work is finished.
   */
  constructor(resolutionMillis: number, finishedPosition: () => number) {
    this.resolutionMillis = resolutionMillis
    this.finishedPosition = finishedPosition
  }

  /** Adds the work after `end` up to `position`, which has been waiting since `sinceMillis`. */
  add(position: number, sinceMillis: number): void {
    this.dropFinished()
    this.end = position
    const last = this.groups.at(-1)
    const joinsLastGroup =
      last !== undefined &&
      (sinceMillis - last.sinceMillis < this.resolutionMillis || this.groups.length === maxGroups)
    if (joinsLastGroup) last.lastPosition = position
    else this.groups.push({ lastPosition: position, sinceMillis })
  }

  /** When the oldest unfinished work started waiting; `undefined` if there is none. */
  sinceMillis(): number | undefined {
    this.dropFinished()
    return this.groups[0]?.sinceMillis
  }

  private dropFinished(): void {
    const finishedPosition = this.finishedPosition()
    while (this.groups.length > 0 && this.groups[0]!.lastPosition <= finishedPosition) this.groups.shift()
  }
}
