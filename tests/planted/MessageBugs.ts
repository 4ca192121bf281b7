/** Bugs in which messages a node takes. */
import * as Aims from "./Aims.ts"
import type { Bug } from "./Bug.ts"

const onlyMembers = "the simulator's faulty peers are not members, and its members follow the rules"

export const messageBugs: ReadonlyArray<Bug> = [
  {
    name: "a process that is not a member is heard",
    claim: "terms, votes and entries are taken from members only (docs/decisions/message-checks.md)",
    file: "raft/consensus/MessageCheck.ts",
    find: "if (id === state.self) return false",
    replace: "if (id !== state.self) return true",
    aim: Aims.visited
  },
  {
    name: "a node that was away refuses nodes that joined meanwhile",
    claim: "a server accepts requests of a leader that is not in its configuration (thesis, 4.1)",
    file: "raft/consensus/MessageCheck.ts",
    find: "  attached !== undefined &&\n",
    replace: "  attached !== undefined &&\n  attached.index < 0 &&\n",
    aim: Aims.reconfigured
  },
  {
    name: "any term is taken over",
    test: "core/test/raft/consensus/message-check",
    claim: "a term that no cluster reaches is refused (docs/decisions/message-checks.md)",
    file: "raft/consensus/MessageCheck.ts",
    find: "currentTerm + maxTermsAhead",
    replace: "Number.MAX_SAFE_INTEGER",
    unseen: onlyMembers
  },
  {
    name: "a committed entry can be replaced by a message",
    test: "core/test/raft/consensus/message-check",
    claim: "a leader has all committed entries (paper, 5.4)",
    file: "raft/consensus/LogMatching.ts",
    find: "if (firstNew !== undefined && firstNew <= commitIndex) return true",
    replace: "",
    unseen: onlyMembers
  },
  {
    name: "a leader believes answers to what it has not asked",
    test: "core/test/raft/consensus/message-check",
    claim: "a read is confirmed by answers to a round that began after it (paper, 8)",
    file: "raft/consensus/MessageCheck.ts",
    find: "return message.round <= round && message.matchIndex <= log.lastIndex",
    replace: "return message.matchIndex <= log.lastIndex",
    unseen: onlyMembers
  },
  {
    name: "a reply from a previous membership counts in the current one",
    test: "core/test/raft/consensus/",
    claim: "of a peer that comes again the leader knows nothing (docs/decisions/membership.md)",
    file: "raft/consensus/Replication.ts",
    find: " || round < before.firstRound",
    replace: "",
    unseen: "1,000 runs in which emptied nodes are added again did not meet an answer that was so late"
  }
]
