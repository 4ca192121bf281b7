/**
 * Measures how long the oldest unfinished work has been waiting. `Health` uses it for entries that are not
 * yet applied, and for writes that are not yet durable. The work must have ascending sequence numbers, such
 * as log indexes, and must be finished in order.
 *
 * To bound its memory, a backlog combines work into groups, and remembers only when the oldest work of each
 * group began to wait. So it may overstate the age of the work, but does not understate it.
 */

/** Once there are this many groups, new work joins the last one, however old that is. */
const maxGroups = 256

/** The work after the previous group, up to `lastSequence`. */
interface Group {
  lastSequence: number
  readonly sinceMillis: number
}

export class Backlog {
  /** Oldest first. Finished groups are dropped at the next call of a method. */
  private readonly groups: Array<Group> = []
  private readonly resolutionMillis: number
  private readonly finishedSequence: () => number
  /** The highest sequence number that was added. */
  end = 0

  /**
   * Work that begins to wait within `resolutionMillis` of the last group joins that group. `finishedSequence`
   * returns the sequence number up to which all work is finished.
   */
  constructor(resolutionMillis: number, finishedSequence: () => number) {
    this.resolutionMillis = resolutionMillis
    this.finishedSequence = finishedSequence
  }

  /** Adds the work after `end` up to `sequence`, which has been waiting since `sinceMillis`. */
  add(sequence: number, sinceMillis: number): void {
    this.dropFinished()
    this.end = sequence
    const last = this.groups.at(-1)
    const joinsLastGroup =
      last !== undefined &&
      (sinceMillis - last.sinceMillis < this.resolutionMillis || this.groups.length === maxGroups)
    if (joinsLastGroup) last.lastSequence = sequence
    else this.groups.push({ lastSequence: sequence, sinceMillis })
  }

  /** When the oldest unfinished work started waiting; `undefined` if there is none. */
  sinceMillis(): number | undefined {
    this.dropFinished()
    return this.groups[0]?.sinceMillis
  }

  private dropFinished(): void {
    const finishedSequence = this.finishedSequence()
    while (this.groups.length > 0 && this.groups[0]!.lastSequence <= finishedSequence) this.groups.shift()
  }
}
