/**
 * Lists where the real node uses each pattern of `examples/go-patterns`.
 *
 * A _pattern_ is a concurrency idiom of Go, with its counterpart in Effect. A _place_ is a function of the
 * node that uses the pattern. The learn page's "From Go to Effect" shows the code of each place, which is
 * read from the source when the page is built, and docs/tutorials/from-go-to-effect.md links to it.
 *
 * If you rename or move one of these functions, update its entry here and the tutorial's link. Until then,
 * `tools/build/test/places.test.ts` fails.
 */
import * as fs from "node:fs"
import * as path from "node:path"
import { declarationOf, linesBetween } from "./excerpt.ts"

export interface Place {
  /** The name of the pattern's file in `examples/go-patterns`, without its extension. */
  readonly pattern: string
  /** The source file of the place, relative to the root of the repository. */
  readonly file: string
  /** The name of a function or method in that file. */
  readonly name: string
  /**
   * Shortens a long function: show only the lines from the one that contains `from` to the one that contains
   * `to`.
   */
  readonly lines?: readonly [from: string, to: string]
  /**
   * The piece of code that makes the function an instance of the pattern. A test checks that the function
   * still contains it.
   */
  readonly uses: string
  /** The caption on the learn page. What is between backticks is shown as code. */
  readonly text: string
}

const core = "packages/core/src/internal"

/** The places of a pattern appear on the page in this order. */
export const places: ReadonlyArray<Place> = [
  {
    pattern: "01-explicit-argument",
    file: `${core}/raft/node/RoleFibers.ts`,
    name: "requestVotes",
    uses: "(voter) => requestVote(node, voter)",
    text: "A candidate starts one fiber for each voter, and passes the voter as an argument."
  },
  {
    pattern: "02-wait-for-all",
    file: `${core}/raft/node/RoleFibers.ts`,
    name: "requestVotes",
    uses: 'concurrency: "unbounded"',
    text: "The same function is the wait group. If the role changes first, interrupting it interrupts all requests."
  },
  {
    pattern: "02-wait-for-all",
    file: "packages/transport-tcp/src/internal/net/Connection.ts",
    name: "run",
    uses: "Effect.raceAllFirst",
    text: "Each connection has a reader fiber and a writer fiber. Here the first that fails interrupts the others."
  },
  {
    pattern: "03-stop-a-periodic-task",
    file: `${core}/raft/node/RoleFibers.ts`,
    name: "heartbeat",
    uses: "Effect.forever",
    text: "The heartbeat loop has no flag and no exit."
  },
  {
    pattern: "03-stop-a-periodic-task",
    file: `${core}/raft/node/RoleFibers.ts`,
    name: "replace",
    uses: "Scope.close",
    text: "It stops when the leader steps down, because each role and term has a Scope of its own."
  },
  {
    pattern: "04-critical-section",
    file: `${core}/raft/node/Turn.ts`,
    name: "run",
    uses: "MutableRef.set(node.stateRef",
    text: "A turn is what `rf.mu` guards in the labs. It is a plain function, so no other fiber runs during it."
  },
  {
    pattern: "04-critical-section",
    file: "packages/storage-file/src/internal/snapshots/Snapshots.ts",
    name: "commit",
    uses: "withPermit",
    text: "A lock is needed only across a wait. Here a `Semaphore` keeps readers out while a snapshot file is renamed."
  },
  {
    pattern: "05-count-votes",
    file: `${core}/raft/consensus/Election.ts`,
    name: "countVote",
    uses: "Quorum.isWon",
    text: "Each reply arrives in the mailbox, and the actor counts it with this pure function."
  },
  {
    pattern: "06-channels",
    file: `${core}/raft/node/Node.ts`,
    name: "make",
    lines: ["const writes =", "const applyCh ="],
    uses: "Queue.sliding",
    text:
      "The actor must never wait for a full buffer. So `writes` is limited by the rules instead of a capacity, and " +
      "`applyCh` keeps only its latest message, which covers the earlier ones."
  },
  {
    pattern: "06-channels",
    file: `${core}/raft/node/LogAdmission.ts`,
    name: "admit",
    uses: "mailbox.offerRequest",
    text: "A proposal travels to the actor through the mailbox, while its sender waits on a `Deferred`."
  },
  {
    pattern: "07-producers-and-consumer",
    file: `${core}/raft/node/Actor.ts`,
    name: "run",
    uses: "Queue.takeAll(node.mailbox.queue)",
    text: "Callers, connections, timers and the log writer produce mail. The actor is the one consumer."
  },
  {
    pattern: "07-producers-and-consumer",
    file: `${core}/raft/node/LogWriter.ts`,
    name: "run",
    uses: "Queue.takeAll(writes)",
    text: "The log writer takes all waiting writes at once, so they share one fsync."
  },
  {
    pattern: "08-no-deadlock",
    file: `${core}/raft/node/RoleFibers.ts`,
    name: "requestVote",
    uses: "node.send(voter, request)",
    text: "This fiber sends and retries. The reply goes to the mailbox, so the actor never waits for a peer."
  },
  {
    pattern: "09-stale-replies",
    file: `${core}/raft/consensus/Transition.ts`,
    name: "checkTerm",
    uses: "message.term < state.currentTerm",
    text: "Every message passes this function before a rule sees it."
  },
  {
    pattern: "10-kill",
    file: `${core}/raft/node/Supervisor.ts`,
    name: "watch",
    uses: "FiberSet.join",
    text: "The node stops when its Scope closes or one of its fibers fails. Every waiting caller is answered first."
  },
  {
    pattern: "11-cond-as-latch",
    file: `${core}/raft/node/RoleFibers.ts`,
    name: "retryReads",
    uses: "Latch.await",
    text: "A follower's retry timer sleeps on a `Latch` while no read is pending. It checks and closes in one step, and the actor opens it after a turn."
  },
  {
    pattern: "11-cond-as-latch",
    file: `${core}/util/Condition.ts`,
    name: "until",
    uses: "SubscriptionRef.changes",
    text: "Many fibers wait for the applied index, so it is a `SubscriptionRef`: each sees the current value first."
  },
  {
    pattern: "12-cond-as-deferred",
    file: `${core}/raft/calls/AppendedProposals.ts`,
    name: "await",
    uses: "Deferred.await(proposal.waiter)",
    text: "Each caller waits for its own `Deferred`. If it is interrupted, it removes its entry."
  },
  {
    pattern: "12-cond-as-deferred",
    file: `${core}/raft/calls/Proposals.ts`,
    name: "complete",
    uses: "Deferred.doneUnsafe",
    text: "The applier completes it with the reply of the state machine."
  },
  {
    pattern: "13-start-and-apply",
    file: `${core}/raft/layer/RaftService.ts`,
    name: "makeStart",
    uses: "calls.start",
    text: "`start` is a proposal that waits only until its entry is appended."
  },
  {
    pattern: "13-start-and-apply",
    file: `${core}/raft/layer/ApplyChannel.ts`,
    name: "deliver",
    uses: "Queue.offer(queue, message)",
    text: "The applier fiber offers each committed entry to `applyCh`, a `Queue` without a buffer, and waits until the service takes it."
  },
  {
    pattern: "14-happens-before",
    file: `${core}/raft/node/Settlement.ts`,
    name: "recordAndAnswer",
    uses: "proposals.answerSubmitted",
    text: "Completing a `Deferred` runs its caller. So the first loop records everything, and only the second answers."
  }
]

/** Returns the name under which the page and the tutorial show a place, such as "Actor.run". */
export const labelOf = ({ file, name }: Place): string => `${path.basename(file, ".ts")}.${name}`

/** Reads the code of a place from its source file. Throws if it is no longer there. */
export const codeOf = (place: Place): string => {
  try {
    const source = fs.readFileSync(path.resolve(import.meta.dirname, "../../..", place.file), "utf8")
    const code = declarationOf(source, place.name)
    return place.lines === undefined ? code : linesBetween(code, place.lines)
  } catch (cause) {
    throw new Error(`${labelOf(place)} has moved in ${place.file}: update tools/build/patterns/places.ts`, {
      cause
    })
  }
}
