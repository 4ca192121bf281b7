/**
 * The state and the actions of the dashboard's browser for the key-value store, which `Keys.tsx` renders. It
 * has a list of keys, and an editor for one of them. `kvRequests.ts` sends its requests.
 *
 * - The _open key_ is the one in the editor. It is always the one that the user has named or chosen last.
 * - A _revision_ is the log index of a write. A {@link Version} is what the open key was after one write.
 * - A _draft_ is a value that the user has entered but not saved.
 *
 * The page polls: when a frame (the server's periodic report on the nodes) shows a new commit index, it reads
 * the list and the open key again. So it does after each of the user's changes. If the list cannot be read,
 * {@link listProblem} says why, and a later poll tries again. If a save fails, the draft is kept, and
 * {@link status} or {@link unfinished} says why.
 *
 * The user can open another key during any request. So code that follows an `await` must check that its key
 * is still open before it changes the editor's signals.
 */
import type { JsonEntry } from "@effect-raft/kv/KvHttp"
import { batch, computed, effect, signal } from "@preact/signals"
import { commitOf, knownLeaderOf } from "./frames.ts"
import * as KeyStatus from "./keyStatus.ts"
import {
  type Change,
  type ExpectedRevision,
  type PageStart,
  type Put,
  type Range,
  readHistory,
  readKey,
  readList,
  sendChange
} from "./kvRequests.ts"
import {
  applyEdit,
  isSameValue,
  maxLoadedLength,
  textOf,
  type Value,
  valueOf,
  whyNotEditable
} from "./kvValues.ts"
import * as Request from "./request.ts"
import * as state from "./state.ts"

/** A key after one write or deletion. */
export interface Version {
  readonly revision: number
  /** `undefined` if the key was deleted. */
  readonly entry: JsonEntry | undefined
}

interface Draft {
  /** What the user has typed, or an earlier value that they have chosen. */
  readonly value: Value
  /** Whether the value came from the text area, which then has all of it, however long it is. */
  readonly isTyped: boolean
  /**
   * The revision of the value that the user means to replace. It is set when the editing begins, and polling
   * does not advance it, so that a save notices a write by someone else.
   */
  readonly seenRevision: ExpectedRevision
}

// --- The list of keys ---

/** The text in the search field. The list shows the keys that have it as their prefix. */
export const search = signal("")
/** Where each page after the first begins, up to the one that is shown. */
const laterPages = signal<ReadonlyArray<PageStart>>([])
/** How many pages come before the one that is shown. */
export const pageIndex = computed(() => laterPages.value.length)
/** Where the shown page begins. It is a new object whenever the user searches or turns a page. */
const pageStart = computed(() => laterPages.value.at(-1) ?? { prefix: search.value })
/** How many saves and deletions the user has made. */
const ownChangeCount = signal(0)
/** What the list should show. It is a new object whenever the list must be read without a pause. */
const wantedList = computed(() => ({ start: pageStart.value, afterChanges: ownChangeCount.value }))
type WantedList = typeof wantedList.value
/** The last page that was read successfully, with truncated values. */
const lastList = signal<{ readonly start: PageStart; readonly range: Range } | undefined>(undefined)
/** The keys of the shown page; `undefined` until they have been read. */
export const list = computed(() =>
  lastList.value?.start === pageStart.value ? lastList.value.range : undefined
)

/**
 * Lists the keys that begin with `text`, and opens the key of exactly that name. If another key stayed open,
 * a user who types a new name and then a value would overwrite it. The poll that follows reads the key.
 */
export const find = (text: string): void =>
  batch(() => {
    search.value = text
    laterPages.value = []
    select(text === "" ? undefined : text)
  })

export const turnPage = (step: -1 | 1): void => {
  const next = list.value?.next
  if (step === -1) laterPages.value = laterPages.value.slice(0, -1)
  else if (next != null) laterPages.value = [...laterPages.value, next]
}

/** Why the last read of the list has failed; empty if it has succeeded. */
const readProblem = signal("")
/** Why the store cannot answer, so that the page does not even ask; empty if it should be able to. */
const outage = computed(() => {
  if (state.isLost.value) return "The server is not responding"
  const { value: frame } = state.frame
  return frame !== undefined && knownLeaderOf(frame) === undefined ? "No leader is known" : ""
})
/** Why {@link list} is missing or may be out of date; empty if nothing is wrong. */
export const listProblem = computed(() => outage.value || readProblem.value)

/** Whether a request for the list is in flight. There is at most one. */
let isReadingList = false
/** The earliest time to read the same page again, on the clock of `performance.now()`. */
let nextPollMillis = 0
/**
 * What the last request for the list was for, and the cluster's commit index at that time. `commit` is
 * `undefined` after a failed request, so that the page polls again even if nothing new is committed.
 */
let lastPoll: { readonly wanted: WantedList; readonly commit: number | undefined } | undefined

/** Has a later frame read the list and the open key, even if nothing new is committed. */
const pollAgain = (): void => {
  if (lastPoll !== undefined) lastPoll = { ...lastPoll, commit: undefined }
}

/** Starts to poll. The effect runs for each frame, and whenever {@link wantedList} changes. */
export const start = (): void => {
  effect(() => {
    const { value: frame } = state.frame
    // `keys` is `null` if the cluster has no key-value store.
    if (frame?.keys == null) return
    // A read that hung as the outage began has set a long pause, which must not delay the first read after
    // it.
    if (outage.value !== "") lastPoll = undefined
    else void poll(wantedList.value, commitOf(frame))
  })
  // When the store answers again, the error of a change that failed in the outage is out of date.
  listProblem.subscribe((problem) => {
    const { value: name } = openKey
    if (problem === "" && name !== undefined && status.value?._tag === "Failure") setStatus(name, undefined)
  })
}

/**
 * Reads the list, and then the open key. If the same list is wanted as last time, it is read only if the
 * commit index has changed, and the pause after the last read is over.
 */
const poll = async (wanted: WantedList, commit: number): Promise<void> => {
  const startedMillis = performance.now()
  if (isReadingList) return
  if (lastPoll?.wanted === wanted && (lastPoll.commit === commit || startedMillis < nextPollMillis)) return

  isReadingList = true
  const answer = await readList(wanted.start)
  isReadingList = false
  nextPollMillis = Request.nextPollMillis(startedMillis)
  lastPoll = { wanted, commit: "result" in answer ? commit : undefined }
  readProblem.value = "problem" in answer ? answer.problem : ""

  if ("result" in answer) {
    lastList.value = { start: wanted.start, range: answer.result }
    // The last page is empty once its keys have been deleted.
    if (list.value?.entries.length === 0 && pageIndex.value > 0) turnPage(-1)
    if (openKey.value !== undefined) void refreshVersions(openKey.value)
  }
  // If the user typed or saved during the request, the call for the new list was dropped above. Make up for
  // it.
  if (wantedList.value !== wanted) await poll(wantedList.value, commit)
}

// --- Reading the open key ---

/** The name of the open key; `undefined` if none is open. */
export const openKey = signal<string | undefined>(undefined)
/** The known versions of the open key, newest first. Empty if it is not read yet, or no version was found. */
export const versions = signal<ReadonlyArray<Version>>([])
/** The open key's current entry; `undefined` if the key does not exist or is not read yet. */
export const current = computed(() => versions.value[0]?.entry)
/**
 * Whether the store has returned the open key, or has said that it does not exist. Until then, the editor is
 * disabled.
 */
export const isRead = signal(false)
/** Why the open key has not been read yet, if a read has failed. */
const readFailure = signal<KeyStatus.KeyStatus | undefined>(undefined)
/** The outcome of the last change of each key. A failure is kept when another key is opened. */
const outcomes = signal<ReadonlyMap<string, KeyStatus.KeyStatus>>(new Map())
/** The status line of the editor. A success is no longer shown once somebody has changed the key again. */
export const status = computed(() => {
  const last = outcomes.value.get(openKey.value ?? "")
  const isOutdated =
    last?._tag === "Success" && (!isRead.value || last.revision !== revisionOf(current.value))
  return (isOutdated ? undefined : last) ?? readFailure.value
})

const setStatus = (name: string, next: KeyStatus.KeyStatus | undefined): void => {
  outcomes.value = withEntry(outcomes.value, name, next)
}

/** A copy of a map in which `name` has this value, or is absent if the value is `undefined`. */
const withEntry = <A>(map: ReadonlyMap<string, A>, name: string, value: A | undefined) => {
  const others = Array.from(map).filter(([other]) => other !== name)
  return new Map(value === undefined ? others : [...others, [name, value]])
}

const revisionOf = (entry: JsonEntry | undefined): ExpectedRevision => entry?.revision ?? "absent"

const maxVersions = 7
/** Whether the open key's change history was read. A missing key then needs no such request on each poll. */
let isHistoryRead = false
/**
 * The lease that the open key had when this page deleted it, which {@link save} restores with the key. A
 * deletion by anyone else does not set this, because its cause may be that the lease has ended.
 */
let deletedLease: string | null = null

/** Opens a key in the editor, and reads it. The key need not exist. */
export const open = (name: string): void => {
  select(name)
  if (!isRead.value) void refreshVersions(name)
}

const select = (name: string | undefined): void => {
  if (name === openKey.value) return
  isHistoryRead = false
  deletedLease = null
  batch(() => {
    openKey.value = name
    versions.value = []
    isRead.value = false
    readFailure.value = undefined
  })
}

/** Reads the open key, and adds the versions that are newer than those that the page already has. */
const refreshVersions = async (name: string): Promise<void> => {
  const newestKnown = versions.value[0]
  const knownRevision = newestKnown?.revision ?? 0
  const didExist = newestKnown?.entry !== undefined
  if (isRead.value && didExist) {
    // The value may be large, so first ask only for the revision.
    const probe = await readKey(name, { keysOnly: "true" })
    const isUnchanged = "entry" in probe && probe.entry?.revision === knownRevision
    if (openKey.value !== name || isUnchanged) return
  }

  const found = await readKey(name)
  if (openKey.value !== name) return
  if ("problem" in found) {
    // The read may have failed because the cluster has lost its leader.
    pollAgain()
    if (!isRead.value) readFailure.value = KeyStatus.unreadable(found.problem)
    return
  }
  readFailure.value = undefined
  isRead.value = true
  if (!isChanging.value) confirmOwnChange(name, found.entry)

  if (found.entry !== undefined) await addVersionsBackTo(name, found.entry, knownRevision)
  else if (!isHistoryRead || didExist) await addVersionsFromHistory(name, knownRevision)
}

/**
 * Adds the entry `newest` and the versions before it, each of which is found by reading the key at the
 * revision just before its successor. Stops at `knownRevision`, at the key's creation, or when a read fails,
 * as it does if the node no longer has the state at that revision.
 */
const addVersionsBackTo = async (name: string, newest: JsonEntry, knownRevision: number): Promise<void> => {
  let entry: JsonEntry | undefined = newest
  for (let count = 0; count < maxVersions; count++) {
    if (entry === undefined || entry.revision <= knownRevision || openKey.value !== name) return
    addVersion({ revision: entry.revision, entry })
    // `version` counts the writes since the key was created.
    if (entry.version === 1) return
    const previous = await readKey(name, { revision: `${entry.revision - 1}` })
    entry = "entry" in previous ? previous.entry : undefined
  }
}

/**
 * Adds the versions after `knownRevision` of a key that does not exist. A read of such a key returns nothing,
 * so only the node's change history can tell when it was deleted, and what it was before.
 */
const addVersionsFromHistory = async (name: string, knownRevision: number): Promise<void> => {
  const answer = await readHistory(name, knownRevision)
  if (openKey.value !== name || "problem" in answer) return
  isHistoryRead = true
  const { changes, revision } = answer.result
  for (const change of changes) addVersion({ revision: change.revision, entry: change.entry ?? undefined })
  // The change history is limited, and may have dropped the deletion already. Then record the deletion at the
  // revision of this read. Keep the older versions, since the page may have the last copy of the value.
  const isDeletionMissing = changes.length === 0 && current.value?.revision === knownRevision
  if (isDeletionMissing) addVersion({ revision, entry: undefined })
}

/** Adds a version unless it is there already. For example, both a save and a poll can report it. */
const addVersion = (version: Version): void => {
  if (versions.value.some(({ revision }) => revision === version.revision)) return
  versions.value = [...versions.value, version]
    .toSorted((one, other) => other.revision - one.revision)
    .slice(0, maxVersions)
}

// --- Editing ---

/** The drafts by key. They are kept when another key is opened, so that no typing is lost. */
const drafts = signal<ReadonlyMap<string, Draft>>(new Map())
/** The unsaved value of the open key; `undefined` if it has none. */
export const draft = computed(() => drafts.value.get(openKey.value ?? "")?.value)
export const hasDrafts = computed(() => drafts.value.size > 0)
/** The other keys that have a draft, or whose last change has failed, each with the text of that failure. */
export const unfinished = computed(() => {
  const failures = new Map(Array.from(outcomes.value).filter(([, { _tag }]) => _tag === "Failure"))
  return Array.from(new Set([...failures.keys(), ...drafts.value.keys()]))
    .filter((name) => name !== openKey.value)
    .map((name) => ({ name, failure: failures.get(name)?.text }))
})
/** The draft of the open key, or else its stored value. A key that does not exist starts out empty. */
const editedValue = computed(
  () => draft.value ?? (current.value === undefined ? { value: "" } : valueOf(current.value))
)
/** What the text area shows, and why it is read-only if that is not the whole value. */
export const editor = computed(() => {
  const { value } = editedValue
  return drafts.value.get(openKey.value ?? "")?.isTyped === true
    ? { text: textOf(value, Infinity), problem: undefined }
    : { text: textOf(value, maxLoadedLength), problem: whyNotEditable(value) }
})
/** The checkbox that makes saving and deleting conditional on the key being as the user has seen it. */
export const isConditional = signal(true)
/** Whether a save or a deletion is in progress. */
export const isChanging = signal(false)

/** Makes the text of the editor the draft, with the line endings that the value had before. */
export const editText = (text: string): void => {
  const { value: before } = editedValue
  // An undo can change even a read-only text area, and its text is then only a part of the value.
  if (editor.value.problem !== undefined || !("value" in before)) return
  editValue({ value: applyEdit(before.value, text) }, { isTyped: true })
}

/**
 * Makes a value the draft of the open key, or drops the draft if the value is the stored one. This sends
 * nothing to the server.
 */
export const editValue = (value: Value, { isTyped } = { isTyped: false }): void => {
  const { value: name } = openKey
  if (name === undefined) return
  const { value: stored } = current
  // A change in progress is about to replace the stored value. If the user goes back to that value
  // meanwhile, it has to remain as a draft.
  const isStored = !isChanging.value && stored !== undefined && isSameValue(value, valueOf(stored))
  const seenRevision = drafts.value.get(name)?.seenRevision ?? revisionOf(stored)
  setDraft(name, isStored ? undefined : { value, isTyped, seenRevision })
  setStatus(name, undefined)
}

/** Drops the draft of a key, and the error of its last change. */
export const discard = (name: string): void =>
  batch(() => {
    setDraft(name, undefined)
    setStatus(name, undefined)
  })

/** Replaces the draft of a key, or removes it if `next` is `undefined`. */
const setDraft = (name: string, next: Draft | undefined): void => {
  drafts.value = withEntry(drafts.value, name, next)
}

// --- Saving and deleting ---

/**
 * The changes with an unknown outcome, by key. If the key later turns out to be as one of them would have
 * left it, that is taken for the user's own write, and not for somebody else's.
 */
const unconfirmed = new Map<string, ReadonlyArray<Change>>()

/** Saves the draft of the open key, or an empty value if there is no draft. */
export const save = (): Promise<void> => {
  // Keep the key attached to its lease. Otherwise it would no longer be deleted when its owner goes away.
  const lease = current.value === undefined ? deletedLease : current.value.lease
  return changeOpenKey({ _tag: "Put", value: draft.value ?? { value: "" }, lease })
}

export const remove = (): Promise<void> => changeOpenKey({ _tag: "Delete" })

/** Writes or deletes the open key, and shows the outcome. */
const changeOpenKey = async (change: Change): Promise<void> => {
  const name = openKey.value
  if (name === undefined) return
  const entryBefore = current.value
  const draftBefore = drafts.value.get(name)
  const expected = isConditional.value ? expectedRevisionOf(change, draftBefore, entryBefore) : undefined

  isChanging.value = true
  setStatus(name, undefined)
  const answer = await sendChange(name, change, expected)

  if ("problem" in answer) {
    // After a conflict, read the key to show the user what it has become.
    const found = answer.isConflict === true ? await readKey(name) : undefined
    isChanging.value = false
    if (found === undefined || "problem" in found) onFailure(name, change, answer)
    else onConflict(name, change, found.entry)
    return
  }

  unconfirmed.delete(name)
  const isDeletion = change._tag === "Delete"
  if (isDeletion) await addVersionsFromHistory(name, entryBefore?.revision ?? 0)
  isChanging.value = false
  const { revision } = answer.result
  const newRevision = isDeletion ? "absent" : revision
  const keptDraft = draftToKeep(draftBefore, drafts.value.get(name), newRevision)
  batch(() => {
    ownChangeCount.value += 1
    setDraft(name, keptDraft)
    if (openKey.value !== name) return
    setStatus(name, keptDraft === undefined ? KeyStatus.changed(newRevision) : undefined)
    deletedLease = isDeletion ? (entryBefore?.lease ?? null) : null
    if (!isDeletion) addVersion({ revision, entry: entryAfterPut(name, change, revision) })
  })
}

/** What a conditional change expects: the key as it was when the editing began, or else as it is shown. */
const expectedRevisionOf = (
  change: Change,
  unsaved: Draft | undefined,
  shown: JsonEntry | undefined
): ExpectedRevision => {
  const shownRevision = revisionOf(shown)
  const seenRevision = unsaved?.seenRevision ?? shownRevision
  // The draft may date from before the key was created, but a deletion cannot expect the key to be absent.
  return change._tag === "Delete" && seenRevision === "absent" ? shownRevision : seenRevision
}

/**
 * The draft that remains after a successful change, given the drafts before and after its request. If the
 * user has kept typing meanwhile, the newer text stays a draft, on top of the change.
 */
const draftToKeep = (
  before: Draft | undefined,
  after: Draft | undefined,
  newRevision: ExpectedRevision
): Draft | undefined => {
  const isEditedSince =
    after !== undefined && (before === undefined || !isSameValue(after.value, before.value))
  return isEditedSince ? { ...after, seenRevision: newRevision } : undefined
}

const onFailure = (name: string, change: Change, failure: Request.Failure): void => {
  if (failure.isOutcomeUnknown === true) unconfirmed.set(name, [...(unconfirmed.get(name) ?? []), change])
  setStatus(name, KeyStatus.failed(change, failure))
  pollAgain()
}

/**
 * A conditional change was refused, because the key has become `entry` (`undefined` if it was deleted). Tells
 * the user, and counts that entry as seen, so that a second attempt overwrites it.
 */
const onConflict = (name: string, change: Change, entry: JsonEntry | undefined): void => {
  if (entry !== undefined && openKey.value === name) addVersion({ revision: entry.revision, entry })
  markAsSeen(name, entry)
  const isOwnChange = confirmOwnChange(name, entry)
  if (!isOwnChange) setStatus(name, KeyStatus.conflictWithOthers(entry))
  else if (!isResultOf(change, entry)) setStatus(name, KeyStatus.conflictWithOwnChange)
  pollAgain()
}

/**
 * Returns whether `entry`, which was just read, is the result of an {@link unconfirmed} change. If so, the
 * editor now shows that change as made.
 */
const confirmOwnChange = (name: string, entry: JsonEntry | undefined): boolean => {
  if (unconfirmed.get(name)?.some((change) => isResultOf(change, entry)) !== true) return false
  unconfirmed.delete(name)
  // A draft that differs from the entry was typed after the change, and is still to be saved.
  const unsaved = drafts.value.get(name)
  const isDraftPending = unsaved !== undefined && !hasValue(entry, unsaved.value)
  if (isDraftPending) markAsSeen(name, entry)
  else setDraft(name, undefined)
  setStatus(name, isDraftPending ? undefined : KeyStatus.changed(revisionOf(entry)))
  return true
}

const isResultOf = (change: Change, entry: JsonEntry | undefined): boolean =>
  change._tag === "Put" ? hasValue(entry, change.value) : entry === undefined

const hasValue = (entry: JsonEntry | undefined, value: Value): boolean =>
  entry !== undefined && isSameValue(valueOf(entry), value)

/** Makes `entry` the version that the key's draft is meant to replace. */
const markAsSeen = (name: string, entry: JsonEntry | undefined): void => {
  const unsaved = drafts.value.get(name)
  if (unsaved !== undefined) setDraft(name, { ...unsaved, seenRevision: revisionOf(entry) })
}

/** Derives the open key's entry after a successful write, so that the editor need not wait for a poll. */
const entryAfterPut = (name: string, { lease, value }: Put, revision: number): JsonEntry => {
  const { createRevision = revision, version = 0 } = current.value ?? {}
  return { key: name, ...value, lease, revision, createRevision, version: version + 1 }
}
