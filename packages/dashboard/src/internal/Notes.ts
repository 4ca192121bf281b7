/**
 * Recent cluster events, replayed to newly connected pages.
 *
 * Without a page, a node only notes elections and changes of the members.
 */
import type { RaftError } from "@effect-raft/core/RaftError"
import { Membership, Monotonic } from "@effect-raft/core/unstable"
import type { RaftNode, RaftStatus } from "@effect-raft/core/RaftNode"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { Note } from "./Contract.ts"

/** A note without its time. */
export type Event = Note extends infer Case ? (Case extends Note ? Omit<Case, "atMillis"> : never) : never

export interface Notes {
  /** The time for notes and frames. It advances evenly when the wall clock is set. */
  readonly nowMillis: () => number
  /** Adds a note; by default of what happens now. */
  readonly add: (event: Event, atMillis?: number) => void
  /**
   * Adds notes of the leader, unless they are known. Its note of an election replaces that of a node that was
   * cut off, which does not know how long the others had no leader.
   */
  readonly merge: (notes: ReadonlyArray<Note>) => void
  /** The notes after this time, in order. */
  readonly after: (atMillis: number) => ReadonlyArray<Note>
  /** The time of the last note; 0 without any. */
  readonly lastMillis: () => number
  /** The newest notes on an election and on the members. */
  readonly newest: () => ReadonlyArray<Note>
}

/** More are dropped, the oldest first. */
export const maxNotes = 200

export const make: Effect.Effect<Notes> = Effect.clockWith((clock) =>
  Effect.sync(() => {
    const aheadMillis = clock.currentTimeMillisUnsafe() - Monotonic.millisOf(clock)
    const nowMillis = () => Math.round(aheadMillis + Monotonic.millisOf(clock))
    let notes: ReadonlyArray<Note> = []
    const lastMillis = () => notes.at(-1)?.atMillis ?? 0
    const newestOf = (tag: Note["_tag"]) => notes.findLast(({ _tag }) => _tag === tag)

    /** The time is also the id of the event, so no two notes may have the same. */
    const insert = (note: Note) => {
      let { atMillis } = note
      while (notes.some((other) => other.atMillis === atMillis)) atMillis += 1
      notes = [...notes, { ...note, atMillis }]
        .toSorted((one, other) => one.atMillis - other.atMillis)
        .slice(-maxNotes)
    }

    const isKnown = (note: Note): boolean => {
      if (note._tag === "Elected")
        return notes.some(
          (other) => isSameElection(other, note) && other.withoutLeaderMillis === note.withoutLeaderMillis
        )
      const newest = newestOf(note._tag)
      return newest !== undefined && (newest.atMillis >= note.atMillis || textOf(newest) === textOf(note))
    }

    return {
      nowMillis,
      // After all others, also if some have the same millisecond.
      add: (event, atMillis = Math.max(nowMillis(), lastMillis() + 1)) => insert({ ...event, atMillis }),
      merge: (others) => {
        for (const note of others) {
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

const textOf = ({ atMillis: _, ...event }: Note): string => JSON.stringify(event)

type Node = Pick<RaftNode["Service"], "status" | "statusChanges">

/** Notes elections and changes of the members, as this node sees them. Ends with the node. */
export const follow = (raft: Node, notes: Notes): Effect.Effect<void, RaftError> =>
  Effect.suspend(() => {
    let before: RaftStatus | undefined
    /** The last term whose leader is known. */
    let ledTerm: number | undefined
    /** Since when there was no contact with a leader. */
    let silentSinceMillis: number | undefined

    const onChange = Effect.fnUntraced(function* (status: RaftStatus) {
      const { leader, membership, role, term } = status
      const nowMillis = yield* Monotonic.currentMillis
      if (leader === null) {
        const wasLeader = before?.role === "Leader"
        const silentMillis = wasLeader ? 0 : yield* silence(raft)
        silentSinceMillis ??= nowMillis - silentMillis
      } else {
        // A node that starts does not know when the current leader was elected, unless it is the leader.
        if (term !== ledTerm && (ledTerm !== undefined || role === "Leader")) {
          const withoutLeaderMillis = Math.round(nowMillis - (silentSinceMillis ?? nowMillis))
          notes.add({ _tag: "Elected", node: leader, term, withoutLeaderMillis })
        }
        ledTerm = term
        silentSinceMillis = undefined
      }
      if (before !== undefined && !Membership.isSame(before.membership, membership)) {
        notes.add({ _tag: "Members", ...idsOf(membership) })
      }
      before = status
    })
    return Stream.runForEach(raft.statusChanges, onChange)
  })

/** For how long this node has not heard of a leader; 0 if it never has. */
const silence = (raft: Node): Effect.Effect<number> =>
  Effect.map(raft.status, ({ health }) => health.lagMillis ?? 0)

const idsOf = ({ learners, voters }: Membership.Membership) => ({
  voters: voters.map(({ id }) => id),
  learners: learners.map(({ id }) => id)
})
