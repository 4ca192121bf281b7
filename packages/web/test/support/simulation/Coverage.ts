/**
 * Counts the situations that a simulated run of pages has reached (see `Run.ts`). A check passes trivially if
 * its situation never occurs, so the CI gate requires each of these to occur in at least one run.
 */

const situations = [
  // Faults and their consequences.
  "a new leader",
  "a killed node",
  "a restarted node",
  "a restarted web process",
  "a partition",
  "a snapshot installed in a running node",
  "a dropped socket",
  "a stalled link",
  // What the servers send. A state is a message with the new results of all live queries of a page.
  "a state from a leader",
  "a state from a follower",
  "a state from a web process",
  "a reply before its follower has applied the command",
  // What the pages show.
  "a state of several queries",
  "a shown denial",
  "a denial that ends",
  "a shown declared error",
  "a shown exception",
  "a query that joins others",
  "a query that leaves",
  "a shown optimistic update",
  "a post of another page beside an optimistic update",
  // Live lists. Here, a page is a part of a list, and a patch is an answer that is sent as a difference.
  "a further page of a list",
  "a row that is inserted into a list",
  "a row that leaves a list",
  "a patch",
  // Commands. A slot is an idempotency key that a page reuses for one command after another. A server skips a
  // command if the one before it has not run.
  "a state that arrives together with its socket's close",
  "a state that includes several commands",
  "a late duplicate of the latest command of a slot",
  "a late duplicate of an earlier command of a slot",
  "a reload with pending commands",
  "a skipped command",
  "a successful command",
  "a command with a declared error",
  "a command without effect"
] as const

export type Situation = (typeof situations)[number]

export class Coverage {
  readonly counts: Record<string, number> = Object.fromEntries(situations.map((situation) => [situation, 0]))

  count(situation: Situation): void {
    this.counts[situation]! += 1
  }
}
