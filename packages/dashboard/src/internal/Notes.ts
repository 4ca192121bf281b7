/**
 * The _notes_ of a dashboard: the recent events in the cluster, such as an election or a node going down.
 * They are kept in memory, so that a newly opened page can show what happened before.
 *
 * A node always records elections and membership changes, with {@link follow}. The other notes come from the
 * `Hub`, which watches all nodes only while a page is open, and from the `Gateway`, for the faults it
 * injects.
 */
import type { RaftError } from "@effect-raft/core/RaftError"
import { Membership, Monotonic } from "@effect-raft/core/unstable"
import type { RaftNode, RaftStatus } from "@effect-raft/core/RaftNode"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { Note } from "./Contract.ts"

/** `Omit`, applied to each case of the union `Note` separately. */
type UntimedNote = Note extends infer Case ? (Case extends Note ? Omit<Case, "atMillis"> : never) : never

export interface Notes {
  /**
   * The clock for notes and frames, in milliseconds since the epoch. It starts at the wall clock's time, and
   * then follows the monotonic clock, so it does not jump when the wall clock is set.
   */
  readonly nowMillis: () => number
  /** Adds a note. By default it gets the current time, and comes after all existing notes. */
  readonly add: (event: UntimedNote, atMillis?: number) => void
  /**
   * Adds those of the leader's notes that are not known yet. The leader's note of an election replaces this
   * node's own, because this node may have been cut off, and so cannot tell how long the others had no
   * leader.
   */
  readonly merge: (leaderNotes: ReadonlyArray<Note>) => void
  /** The notes after this time, the oldest first. */
  readonly after: (atMillis: number) => ReadonlyArray<Note>
  /** The time of the last note; 0 if there is none. */
  readonly lastMillis: () => number
  /** The newest `Elected` note and the newest `Members` note, where they exist. A node reports these. */
  readonly newest: () => ReadonlyArray<Note>
}

/** Beyond this number, the oldest notes are dropped. */
export const maxNotes = 200

export const make: Effect.Effect<Notes> = Effect.clockWith((clock) =>
  Effect.sync(() => {
    const epochOffsetMillis = clock.currentTimeMillisUnsafe() - Monotonic.millisOf(clock)
    const nowMillis = () => Math.round(epochOffsetMillis + Monotonic.millisOf(clock))

    /** Sorted by time. */
    let notes: ReadonlyArray<Note> = []
    const lastMillis = () => notes.at(-1)?.atMillis ?? 0
    const newestOf = (tag: Note["_tag"]) => notes.findLast(({ _tag }) => _tag === tag)

    /**
     * Inserts a note at its time, or at the next millisecond that is free. The time also serves as the id of
     * the note's server-sent event, so it must be unique.
     */
    const insert = (note: Note) => {
      let { atMillis } = note
      while (notes.some((other) => other.atMillis === atMillis)) atMillis += 1
      notes = [...notes, { ...note, atMillis }]
        .toSorted((one, other) => one.atMillis - other.atMillis)
        .slice(-maxNotes)
    }

    /**
     * Whether a note of the leader adds nothing. The leader repeats its notes in every report, and their
     * times vary a little from one to the next, because they are converted to this clock. So a repeated note
     * is recognized by its content.
     */
    const isKnown = (note: Note): boolean => {
      if (note._tag === "Elected") {
        return notes.some(
          (other) => isSameElection(other, note) && other.withoutLeaderMillis === note.withoutLeaderMillis
        )
      }
      const newest = newestOf(note._tag)
      if (newest === undefined) return false
      const isSuperseded = newest.atMillis >= note.atMillis
      return isSuperseded || contentOf(newest) === contentOf(note)
    }

    return {
      nowMillis,
      // `insert` may have moved the last note past the current millisecond, and the new one must follow it.
      add: (event, atMillis = Math.max(nowMillis(), lastMillis() + 1)) => insert({ ...event, atMillis }),
      merge: (leaderNotes) => {
        for (const note of leaderNotes) {
          if (isKnown(note)) continue
          notes = notes.filter((other) => !isSameElection(other, note))
          insert(note)
        }
      },
      after: (atMillis) => notes.filter((note) => note.atMillis > atMillis),
      lastMillis,
      newest: () => [newestOf("Elected"), newestOf("Members")].filter((note) => note !== undefined)
    }
  })
)

const isSameElection = (one: Note, other: Note): one is Extract<Note, { _tag: "Elected" }> =>
  one._tag === "Elected" && other._tag === "Elected" && one.term === other.term

/** A note without its time, as text that can be compared. */
const contentOf = ({ atMillis: _, ...event }: Note): string => JSON.stringify(event)

type Node = Pick<RaftNode["Service"], "config" | "status" | "statusChanges">

/**
 * Records elections and membership changes, as this node sees them. It ends, or fails, when the node does.
 */
export const follow = (raft: Node, notes: Notes): Effect.Effect<void, RaftError> =>
  Effect.suspend(() => {
    let previous: RaftStatus | undefined
    /** The last term in which this node knew the leader; `undefined` until it has known one. */
    let lastTermWithLeader: number | undefined
    /** While no leader is known, the monotonic time at which contact with the last one was lost. */
    let leaderlessSinceMillis: number | undefined

    const onChange = Effect.fnUntraced(function* (status: RaftStatus) {
      const { leader, membership, role, term } = status
      const nowMillis = yield* Monotonic.currentMillis
      if (leader === null) {
        // A follower may notice only after a timeout that its leader is gone, so the gap began before now. A
        // leader that steps down has led until now.
        const wasLeader = previous?.role === "Leader"
        const silentMillis = wasLeader ? 0 : yield* estimateLeaderSilence(raft)
        leaderlessSinceMillis ??= nowMillis - silentMillis
      } else {
        // The first leader that a starting node hears of may have been elected long ago. So that election is
        // recorded only if this node has won it.
        const canDateElection = lastTermWithLeader !== undefined || role === "Leader"
        if (term !== lastTermWithLeader && canDateElection) {
          const withoutLeaderMillis = Math.round(nowMillis - (leaderlessSinceMillis ?? nowMillis))
          // A node that has known no leader since it started cannot tell when the last one was lost.
          const gap = { withoutLeaderMillis, ...(lastTermWithLeader === undefined && { isGapUnknown: true }) }
          notes.add({ _tag: "Elected", node: leader, term, ...gap })
        }
        lastTermWithLeader = term
        leaderlessSinceMillis = undefined
      }
      if (previous !== undefined && !Membership.isSame(previous.membership, membership)) {
        notes.add({ _tag: "Members", ...idsOf(membership) })
      }
      previous = status
    })
    return Stream.runForEach(raft.statusChanges, onChange)
  })

/**
 * Estimates for how many milliseconds the leader had been gone when this node noticed, by how long ago the
 * node was last known to be up to date. If that is less than an election timeout, the node has not waited for
 * one: it has noticed at once, through a closed connection or a transfer of the leadership. Its lag is then
 * only the time since the last heartbeat, during which there was a leader.
 */
const estimateLeaderSilence = (raft: Node): Effect.Effect<number> =>
  Effect.map(raft.status, ({ health }) => {
    const lagMillis = health.lagMillis ?? 0
    return lagMillis < Duration.toMillis(raft.config.electionTimeout) ? 0 : lagMillis
  })

const idsOf = ({ learners, voters }: Membership.Membership) => ({
  voters: voters.map(({ id }) => id),
  learners: learners.map(({ id }) => id)
})
