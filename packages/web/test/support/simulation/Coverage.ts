/**
 * What has happened in simulated runs. A check that never meets its situation would pass without showing
 * anything.
 */

const situations = [
  "a new leader",
  "a killed node",
  "a restarted node",
  "a restarted web process",
  "a partition",
  "a snapshot installed in a running node",
  "a dropped socket",
  "a stalled link",
  "a state from a leader",
  "a state from a follower",
  "a state from a web process",
  "a reply before its follower has applied the command",
  "a state of several queries",
  "a shown denial",
  "a denial that ends",
  "a shown declared error",
  "a shown exception",
  "a query that joins others",
  "a query that leaves",
  "a shown optimistic update",
  "a post of another page beside an optimistic update",
  "a further page of a list",
  "a row that is inserted into a list",
  "a row that leaves a list",
  "a patch",
  "a state that arrives together with its socket's close",
  "a state that includes several commands",
  "a late copy of the latest command of a slot",
  "a late copy of an earlier command of a slot",
  "a reload with pending commands",
  "a skipped command",
  "a successful command",
  "a command with a declared error",
  "a command without effect"
] as const

export type Situation = (typeof situations)[number]

export class Coverage {
  readonly counts = new Map<Situation, number>()

  count(situation: Situation): void {
    this.counts.set(situation, (this.counts.get(situation) ?? 0) + 1)
  }

  listMissing(): ReadonlyArray<Situation> {
    return situations.filter((situation) => !this.counts.has(situation))
  }
}
