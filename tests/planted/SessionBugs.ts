/**
 * Planted bugs in client sessions, which ensure that a retried command is applied at most once. `Bug.ts`
 * explains the fields.
 *
 * A client gives each command of its session a _sequence number_, and every node stores the reply under that
 * number. With later commands, the client _acknowledges_ the numbers that it has finished or given up, so
 * that the nodes can discard those replies.
 */
import * as Aims from "./Aims.ts"
import type { Bug } from "./Bug.ts"

export const sessionBugs: ReadonlyArray<Bug> = [
  {
    name: "a retry is applied twice",
    seed: 42,
    claim:
      "a command whose sequence number was already applied gets the stored reply, and is not applied again (thesis, 6.3)",
    file: "machines/sessions/SessionTable.ts",
    find: "const known = replies.get(sequence)",
    replace: "const known = replies.get(-1)"
  },
  {
    name: "a session expires by each node's own clock",
    seed: 4,
    claim: "all servers agree on when a session expires (thesis, 6.3)",
    file: "machines/host/MachineApplier.ts",
    find: "replicas.routeEntry(entry,",
    replace: "replicas.routeEntry({ ...entry, timestampMillis: node.wallMillis() },"
  },
  {
    name: "a snapshot leaves the sessions out",
    seed: 7,
    claim: "sessions are part of the replicated state (thesis, 6.3)",
    file: "machines/sessions/SessionTable.ts",
    find: "if (this.sessions.size === 0) return undefined",
    replace: "return undefined"
  },
  {
    name: "a late duplicate of a command that the client has given up is applied",
    seed: 727,
    claim: "a command whose sequence number the client has acknowledged is no longer applied (thesis, 6.3)",
    file: "machines/sessions/SessionTable.ts",
    find: "if (sequence < session.acknowledgedBelow) {",
    replace: "if (sequence < 0) {",
    aim: Aims.all(Aims.laggards, Aims.lateMessages, Aims.busy)
  },
  {
    name: "an expired session can be used until it is removed",
    seed: 4,
    claim: "all servers agree on when a session expires (thesis, 6.3)",
    file: "machines/sessions/SessionTable.ts",
    find: "if (!hasExpired(session, at)) return session",
    replace: "if (this.sessions.size > 0) return session"
  },
  {
    name: "a session keeps the replies that the client has acknowledged",
    seed: 7,
    claim: "a reply is discarded once the client has acknowledged it (thesis, 6.3)",
    file: "machines/sessions/SessionTable.ts",
    find: "    replies.delete(candidate)\n",
    replace: ""
  },
  {
    name: "a call reports the outcome of its last attempt although an earlier one may have taken effect",
    seed: 161,
    claim:
      "if a command may have taken effect, its error says that the outcome is unknown (RaftError.outcome)",
    file: "machines/sessions/SessionRetry.ts",
    find: "mayHaveTakenEffect && !coversEarlierAttempts(error) ? unknownOutcome(error) : error",
    replace: "mayHaveTakenEffect ? error : error"
  },
  {
    name: "a retry gets a new sequence number",
    claim: "a retry has the same sequence number as the first attempt (thesis, 6.3)",
    file: "machines/sessions/Session.ts",
    find: "            sequence,\n            acknowledgedBelow,",
    replace: '            sequence: sequences["next"]++,\n            acknowledgedBelow,',
    aim: Aims.all(Aims.failingLeaders, Aims.busy, Aims.longTimeouts)
  }
]
