/**
 * The state and the actions of the dashboard's browser for the key-value store, which `Keys.tsx` renders. It
 * has a list of keys, and an editor for one of them. `kvRequests.ts` sends its requests.
 *
 * - The _open key_ is the one in the editor.
 * - A _revision_ is the log index of a write. A {@link Version} is what the open key was after one write.
 * - A _draft_ is a value that the user has entered but not saved.
 *
 * The page polls: when a frame (the server's periodic report on the nodes) shows a new commit index, it reads
 * the list and the open key again. If a read fails, what was read before stays on the page, and a later poll
 * tries again. If a save fails, the draft is kept, and {@link statusText} says why.
 *
 * The user can open another key during any request. So code that follows an `await` must check that its key
 * is still open before it changes the editor's signals.
 */
import type { JsonEntry } from "@effect-raft/kv/KvHttp"
import { batch, computed, effect, signal } from "@preact/signals"
import { commitOf, knownLeaderOf } from "./frames.ts"
import {
  type Change,
  type ExpectedRevision,
  type Put,
  type Range,
  readHistory,
  readKey,
  readList,
  sendChange
} from "./kvRequests.ts"
import { beginningOf, isSameValue, type Value, valueOf } from "./kvValues.ts"
import * as Request from "./request.ts"
import { asSentence } from "./format.ts"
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
  /**
   * The revision of the value that the user means to replace. It is set when the editing begins, and polling
   * does not advance it, so that a save notices a write by someone else.
   */
  readonly seenRevision: ExpectedRevision
}

// --- The list of keys ---

/** The text in the search field. The list shows the keys that have it as their prefix. */
export const search = signal("")
/**
 * The last list that was read successfully, with truncated values. It is dropped if the read for a new search
 * text fails.
 */
export const list = signal<Range | undefined>(undefined)

/** Whether a request for the list is in flight. There is at most one. */
let isReadingList = false
/** The earliest time to read the same prefix again, on the clock of `performance.now()`. */
let nextPollMillis = 0
/**
 * The prefix of the last request for the list, and the cluster's commit index at that time. `commit` is
 * `undefined` after a failed read, so that the page polls again even if nothing new is committed.
 */
let lastPoll: { readonly prefix: string; readonly commit: number | undefined } | undefined

/** Starts to poll. The effect runs for each frame, and whenever the search text changes. */
export const start = (): void => {
  effect(() => {
    const { value: frame } = state.frame
    // `keys` is `null` if the cluster has no key-value store. Without a leader, the store cannot answer.
    if (frame?.keys != null && knownLeaderOf(frame) !== undefined) void poll(search.value, commitOf(frame))
  })
}

/**
 * Reads the list, and then the open key. A new prefix is read at once. The same prefix is read again only if
 * the commit index has changed, and the pause after the last read is over.
 */
const poll = async (prefix: string, commit: number): Promise<void> => {
  const startedMillis = performance.now()
  if (isReadingList) return
  if (lastPoll?.prefix === prefix && (lastPoll.commit === commit || startedMillis < nextPollMillis)) return

  isReadingList = true
  const answer = await readList(prefix)
  isReadingList = false
  nextPollMillis = Request.nextPollMillis(startedMillis)
  // The keys of the previous prefix must not pass for the result of the new search.
  if ("problem" in answer && lastPoll?.prefix !== prefix) list.value = undefined
  lastPoll = { prefix, commit: "result" in answer ? commit : undefined }

  if ("result" in answer) {
    list.value = answer.result
    const [first] = answer.result.entries
    // If no key is open yet, open the first one, so that a new visitor sees the editor.
    if (openKey.value === undefined && first !== undefined) open(first.key)
    else if (openKey.value !== undefined) void refreshVersions(openKey.value)
  }
  // If the user typed during the request, the call for the new prefix was dropped above. Make up for it.
  if (search.value !== prefix) await poll(search.value, commit)
}

// --- Reading the open key ---

/** The name of the open key; `undefined` until one is opened. */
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
/** The status line of the editor: the outcome of the last change, or why the key cannot be read. */
export const statusText = signal("")

const maxVersions = 7
/** Whether the open key's change history was read. A missing key then needs no such request on each poll. */
let isHistoryRead = false
/**
 * The lease that the open key had when this page deleted it, which {@link save} restores with the key. A
 * deletion by anyone else does not set this, because its cause may be that the lease has ended.
 */
let deletedLease: string | null = null

/** Opens a key in the editor. The key need not exist. */
export const open = (name: string): void => {
  if (name === openKey.value) return
  isHistoryRead = false
  deletedLease = null
  batch(() => {
    openKey.value = name
    versions.value = []
    isRead.value = false
    statusText.value = ""
  })
  void refreshVersions(name)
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
    // The read may have failed because the cluster has lost its leader. Have a later frame try again.
    if (lastPoll !== undefined) lastPoll = { ...lastPoll, commit: undefined }
    if (!isRead.value) statusText.value = `It cannot be read: ${asSentence(found.problem)}`
    return
  }
  if (!isRead.value) {
    isRead.value = true
    statusText.value = ""
  }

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
/** The checkbox that makes saving and deleting conditional on the key being as the user has seen it. */
export const isConditional = signal(true)
/** Whether a save or a deletion is in progress. */
export const isChanging = signal(false)

/**
 * Makes the text of the editor the draft. A text area turns every line ending into "\n", so if the value had
 * "\r\n", this puts them back. Otherwise a small edit would change every line of a Windows file.
 */
export const editText = (text: string): void => {
  const before = draft.value ?? (current.value === undefined ? undefined : valueOf(current.value))
  const hasWindowsLineEndings = before !== undefined && "value" in before && before.value.includes("\r\n")
  editValue({ value: hasWindowsLineEndings ? text.replaceAll("\n", "\r\n") : text })
}

/**
 * Makes a value the draft of the open key, or drops the draft if the value is the stored one. This sends
 * nothing to the server.
 */
export const editValue = (value: Value): void => {
  const { value: name } = openKey
  if (name === undefined) return
  const { value: stored } = current
  // A change in progress is about to replace the stored value. If the user goes back to that value
  // meanwhile, it has to remain as a draft.
  const isStored = !isChanging.value && stored !== undefined && isSameValue(value, valueOf(stored))
  const seenRevision = drafts.value.get(name)?.seenRevision ?? stored?.revision ?? "absent"
  setDraft(name, isStored ? undefined : { value, seenRevision })
  statusText.value = ""
}

/** Replaces the draft of a key, or removes it if `next` is `undefined`. */
const setDraft = (name: string, next: Draft | undefined): void => {
  const others = Array.from(drafts.value).filter(([other]) => other !== name)
  drafts.value = new Map(next === undefined ? others : [...others, [name, next]])
}

// --- Saving and deleting ---

/** Saves the draft of the open key, or an empty value if there is no draft. */
export const save = (): Promise<void> => {
  // Keep the key attached to its lease. Otherwise it would no longer be deleted when its owner goes away.
  const lease = current.value === undefined ? deletedLease : current.value.lease
  return changeOpenKey({ _tag: "Put", value: draft.value ?? { value: "" }, lease }, "Saved.")
}

export const remove = (): Promise<void> =>
  changeOpenKey({ _tag: "Delete" }, "Deleted. To bring it back, choose an earlier value and save it.")

/** Writes or deletes the open key, and shows the outcome. */
const changeOpenKey = async (change: Change, successText: string): Promise<void> => {
  const name = openKey.value
  if (name === undefined) return
  const entryBefore = current.value
  const draftBefore = drafts.value.get(name)
  const expected = isConditional.value ? expectedRevisionOf(change, draftBefore, entryBefore) : undefined

  isChanging.value = true
  const answer = await sendChange(name, change, expected)

  if ("problem" in answer) {
    // After a conflict, read the key to show the user what it has become.
    const found = answer.isConflict === true ? await readKey(name) : undefined
    isChanging.value = false
    if (found === undefined || "problem" in found) showStatusIfOpen(name, asSentence(answer.problem))
    else onConflict(name, found.entry)
    return
  }

  const isDeletion = change._tag === "Delete"
  if (isDeletion) await addVersionsFromHistory(name, entryBefore?.revision ?? 0)
  isChanging.value = false
  const { revision } = answer.result
  const keptDraft = draftToKeep(draftBefore, drafts.value.get(name), isDeletion ? "absent" : revision)
  batch(() => {
    setDraft(name, keptDraft)
    if (openKey.value !== name) return
    statusText.value = keptDraft === undefined ? successText : ""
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
  const shownRevision = shown?.revision ?? "absent"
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

/**
 * A conditional change was refused, because someone else has changed the key to `entry` (`undefined` if they
 * have deleted it). Tells the user, and counts that entry as seen, so that a second attempt overwrites it.
 */
const onConflict = (name: string, entry: JsonEntry | undefined): void => {
  const unsaved = drafts.value.get(name)
  if (unsaved !== undefined) setDraft(name, { ...unsaved, seenRevision: entry?.revision ?? "absent" })
  if (entry !== undefined && openKey.value === name) addVersion({ revision: entry.revision, entry })
  const change = entry === undefined ? "was deleted" : `is now “${beginningOf(valueOf(entry))}”`
  // The value ends the message, because right-to-left characters in it could reorder any text after it.
  showStatusIfOpen(
    name,
    `Someone else has changed this key, so your change was not made. Press the button again to make it anyway. The value ${change}`
  )
}

const showStatusIfOpen = (name: string, text: string): void => {
  if (openKey.value === name) statusText.value = text
}

/** Derives the open key's entry after a successful write, so that the editor need not wait for a poll. */
const entryAfterPut = (name: string, { lease, value }: Put, revision: number): JsonEntry => {
  const { createRevision = revision, version = 0 } = current.value ?? {}
  return { key: name, ...value, lease, revision, createRevision, version: version + 1 }
}
