/** Bugs in client sessions: commands applied again, lost sessions, and the wrong clock. */
import * as Aims from "./Aims.ts"
import type { Bug } from "./Bug.ts"

export const sessionBugs: ReadonlyArray<Bug> = [
  {
    name: "a retry is applied twice",
    seed: 42,
    claim: "a command whose number was executed already is answered without executing it again (thesis, 6.3)",
    file: "machines/sessions/SessionTable.ts",
    find: "const known = replies.get(sequence)",
    replace: "const known = replies.get(-1)"
  },
  {
    name: "a session expires by local time",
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
    name: "a late copy of a command that was given up is applied",
    seed: 537,
    claim: "the client will not send a number below what it has acknowledged (thesis, 6.3)",
    file: "machines/sessions/SessionTable.ts",
    find: "if (sequence < session.acknowledgedBelow) {",
    replace: "if (sequence < 0) {",
    aim: Aims.all(Aims.laggards, Aims.lateWords, Aims.busy)
  },
  {
    name: "an expired session lives until it is looked for",
    seed: 4,
    claim: "all servers agree on when a session expires (thesis, 6.3)",
    file: "machines/sessions/SessionTable.ts",
    find: "if (!hasExpired(session, at)) return session",
    replace: "if (this.sessions.size > 0) return session"
  },
  {
    name: "answers are kept for ever",
    seed: 7,
    claim: "what the client has acknowledged is discarded (thesis, 6.3)",
    file: "machines/sessions/SessionTable.ts",
    find: "    replies.delete(candidate)\n",
    replace: ""
  },
  {
    name: "the last try speaks for all",
    seed: 161,
    claim: "a command that may have happened did not surely not happen (RaftError.outcome)",
    file: "machines/sessions/SessionRetry.ts",
    find: "mayHaveTakenEffect && !coversEarlierAttempts(error) ? unknownOutcome(error) : error",
    replace: "mayHaveTakenEffect ? error : error"
  },
  {
    name: "a command that is tried again gets a new number",
    claim: "a retry has the number of the first try (thesis, 6.3)",
    file: "machines/sessions/Session.ts",
    find: "            sequence,\n            acknowledgedBelow,",
    replace: '            sequence: sequences["next"]++,\n            acknowledgedBelow,',
    aim: Aims.all(Aims.usurped, Aims.busy, Aims.patient)
  }
]
