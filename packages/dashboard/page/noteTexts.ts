/**
 * Describes in English what has happened in the cluster, for the dashboard's components. All functions are
 * pure, and their inputs come from the server's event stream (see `Contract.ts`):
 *
 * - A _note_ records something that has happened, such as an election.
 * - A _fault_ is something that a user has done to a local test cluster with a button, such as killing a
 *   node, cutting a _link_ (the connection between two nodes), or undoing either.
 * - A _frame_ is the state of all nodes at one moment.
 */
import type { Fault, Frame, Link, Note } from "@effect-raft/dashboard/internal/Contract"
import { ago, inTime, listed } from "./format.ts"
import { isUp } from "./frames.ts"

type Election = Extract<Note, { readonly _tag: "Elected" }>

/**
 * The line under the headline, which says what has happened last. If that is an election after the leader's
 * failure, the line names the failure instead: "n4 went down 12 seconds ago. There was no leader for 41 ms."
 * `notes` are ordered by time.
 */
export const describeLatest = (notes: ReadonlyArray<Note>, frame: Frame): string => {
  const relevant = notes.filter((note) => note._tag !== "Snapshot" && !isResultOfFault(note, notes))
  const latest = relevant.at(-1)
  if (latest === undefined) return `${frame.nodes.filter(isUp).length} of ${frame.nodes.length} nodes answer.`

  const describe = (note: Note) => `${describeNote(note)} ${ago(frame.atMillis - note.atMillis)}.`
  if (latest._tag !== "Elected" || latest.isGapUnknown === true) return describe(latest)
  const sentence = describe(findLeaderFailure(latest, relevant) ?? latest)
  if (latest.withoutLeaderMillis === 0) return sentence
  return `${sentence} There was no leader for ${inTime(latest.withoutLeaderMillis)}.`
}

/** The time without a leader is an estimate, so the leader may have failed this much before it begins. */
const gapToleranceMillis = 1_000

/**
 * The note which says that the previous leader went down, or was killed or paused, in the time without a
 * leader before `election`. Notes don't record their causes, so no other note is taken for one.
 */
const findLeaderFailure = (election: Election, notes: ReadonlyArray<Note>): Note | undefined => {
  const previous = notes.findLast((note): note is Election => note._tag === "Elected" && note !== election)
  if (previous === undefined) return undefined
  const sinceMillis = election.atMillis - election.withoutLeaderMillis - gapToleranceMillis
  return notes.find((note) => note.atMillis >= sinceMillis && failedNodeOf(note) === previous.node)
}

const failedNodeOf = (note: Note): string | undefined => {
  if (note._tag === "Down") return note.node
  if (note._tag !== "Fault") return undefined
  return note.fault._tag === "Kill" || note.fault._tag === "Pause" ? note.fault.node : undefined
}

/** A fault is taken for the cause of a node's going down or coming up only if the two are this close. */
const causeWindowMillis = 30_000

/**
 * Whether a note only says that a node went down or came up around the time of a fault on that node. The
 * fault's own note says more: "n3 was paused" instead of "n3 went down".
 */
const isResultOfFault = (note: Note, notes: ReadonlyArray<Note>): boolean =>
  (note._tag === "Down" || note._tag === "Up") &&
  notes.some(
    (other) =>
      other._tag === "Fault" &&
      "node" in other.fault &&
      other.fault.node === note.node &&
      Math.abs(note.atMillis - other.atMillis) < causeWindowMillis
  )

/**
 * The `Down` note with which a node's current outage began. There is none in the first seconds of a pause,
 * because the server adds that note only when it has missed the node's reports for a while.
 */
export const findCurrentOutage = (notes: ReadonlyArray<Note>, id: string): Note | undefined => {
  const last = notes.findLast((note) => (note._tag === "Down" || note._tag === "Up") && note.node === id)
  return last?._tag === "Down" ? last : undefined
}

/** Describes a note as a sentence without a full stop, so that the caller can append its time. */
export const describeNote = (note: Note): string => {
  switch (note._tag) {
    case "Elected":
      return `${note.node} was elected`
    case "Down":
      return `${note.node} went down`
    case "Up":
      return `${note.node} came up`
    case "Members": {
      const { learners, voters } = note
      if (learners.length === 0) return `The members became ${listed(voters)}`
      const role = learners.length === 1 ? "a learner" : "learners"
      return `The members became ${listed(voters)}, with ${listed(learners)} as ${role}`
    }
    case "Snapshot":
      return `${note.node} was far behind and received a snapshot`
    case "Fault":
      return describeFault(note.fault)
  }
}

const describeFault = (fault: Fault): string => {
  switch (fault._tag) {
    case "Kill":
      return `${fault.node} was killed`
    case "Start":
      return `${fault.node} was started`
    case "Pause":
      return `${fault.node} was paused`
    case "Continue":
      return `${fault.node} was resumed`
    case "Cut":
      return isOneLink(fault.links)
        ? `The link between ${listed(fault.links[0] ?? [])} was cut`
        : "The network was split"
    case "Heal":
      return fault.links !== undefined && isOneLink(fault.links)
        ? `The link between ${listed(fault.links[0] ?? [])} was healed`
        : "The network was healed"
    case "Add":
      return "A node was added"
    case "SampleLoad":
      return `The sample load was ${fault.isOn ? "started" : "stopped"}`
  }
}

/**
 * A fault lists each direction of a link separately, so one link between two nodes has up to two elements.
 */
const isOneLink = (links: ReadonlyArray<Link>): boolean => links.length <= 2
