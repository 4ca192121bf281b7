/**
 * The state and the actions of the dashboard's browser for the key-value store, which `Keys.tsx` renders. It
 * has a list of keys, and an editor for one of them.
 *
 * - The _open key_ is the one in the editor.
 * - A _revision_ is the log index of a write. A {@link Version} is what the open key was after one write.
 * - A _draft_ is a value that the user has entered but not saved.
 *
 * The page polls: when a frame (the server's periodic report on the nodes) shows a new commit index, it reads
 * the list and the open key again. If a read fails, what was read before stays on the page, and a later poll
 * tries again. If a save fails, the draft is kept, and {@link report} says why.
 *
 * The user can open another key during any request. So code that follows an `await` must check that its key
 * is still open before it changes the editor's signals.
 */
import type { JsonEntry } from "@effect-raft/kv/KvHttp"
import type { HistoryResult, RangeResult } from "@effect-raft/kv/internal/http/RangeApi"
import { batch, computed, effect, signal } from "@preact/signals"
import { commitOf, knownLeaderOf } from "./frames.ts"
import * as Request from "./request.ts"
import { asSentence } from "./sentences.ts"
import * as state from "./state.ts"

type Range = typeof RangeResult.Type

/** A key's value: text if it is valid UTF-8, and otherwise its bytes in base64. */
export type Value = { readonly value: string } | { readonly base64: string }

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
   * The revision of the value that the user means to replace; 0 if the key did not exist. It is set when the
   * editing begins, and polling does not advance it, so that a save notices a write by someone else.
   */
  readonly seenRevision: number
}

// --- The list of keys ---

/** The text in the search field. The list shows the keys that have it as their prefix. */
export const search = signal("")
/**
 * The last list that was read successfully, with truncated values. It is dropped if the read for a new search
 * text fails.
 */
export const list = signal<Range | undefined>(undefined)

const maxRows = 50
/** How many characters of a value are shown where it has only one line. */
const previewLength = 100
/** Enough bytes for a preview, since a character takes at most four bytes in UTF-8. */
const maxPreviewBytes = 4 * previewLength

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
  const answer = await Request.get<Range>("/kv", {
    prefix,
    limit: `${maxRows}`,
    maxValueBytes: `${maxPreviewBytes}`,
    values: "text"
  })
  isReadingList = false
  nextPollMillis = Request.nextPollMillis(startedMillis)
  // The keys of the previous prefix must not pass for the result of the new search.
  if ("problem" in answer && lastPoll?.prefix !== prefix) list.value = undefined
  lastPoll = { prefix, commit: "result" in answer ? commit : undefined }

  if ("result" in answer) {
    list.value = answer.result
    const [first] = answer.result.entries
    // If no key is open yet, open the first one, so that a new visitor sees the editor.
    if (key.value === undefined && first !== undefined) open(first.key)
    else if (key.value !== undefined) void refreshVersions(key.value)
  }
  // If the user typed during the request, the call for the new prefix was dropped above. Make up for it.
  if (search.value !== prefix) await poll(search.value, commit)
}

// --- Reading the open key ---

/** The name of the open key; `undefined` until one is opened. */
export const key = signal<string | undefined>(undefined)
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
export const report = signal("")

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
  if (name === key.value) return
  isHistoryRead = false
  deletedLease = null
  batch(() => {
    key.value = name
    versions.value = []
    isRead.value = false
    report.value = ""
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
    if (key.value !== name || isUnchanged) return
  }

  const found = await readKey(name)
  if (key.value !== name) return
  if ("problem" in found) {
    // The read may have failed because the cluster has lost its leader. Have a later frame try again.
    if (lastPoll !== undefined) lastPoll = { ...lastPoll, commit: undefined }
    if (!isRead.value) report.value = `It cannot be read: ${asSentence(found.problem)}`
    return
  }
  if (!isRead.value) {
    isRead.value = true
    report.value = ""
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
    if (entry === undefined || entry.revision <= knownRevision || key.value !== name) return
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
  const query = { ...keyParameters("key", name), after: `${knownRevision}`, values: "text" }
  const answer = await Request.get<typeof HistoryResult.Type>("/history", query)
  if (key.value !== name || "problem" in answer) return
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

/** Reads one key. `entry` is `undefined` if it does not exist. `options` are parameters of `GET /kv`. */
const readKey = async (
  name: string,
  options: Readonly<Record<string, string>> = {}
): Promise<{ readonly entry: JsonEntry | undefined } | { readonly problem: string }> => {
  // If the key exists, it is the first of the keys that have it as their prefix.
  const answer = await Request.get<Range>("/kv", {
    ...keyParameters("prefix", name),
    limit: "1",
    values: "text",
    ...options
  })
  if ("problem" in answer) return answer
  return { entry: answer.result.entries.find((entry) => entry.key === name) }
}

/**
 * The query parameters that pass a key as `parameter`. A key that is not UTF-8 is sent as a JSON string (see
 * {@link labelOf}), which `keys=json` tells the server.
 */
const keyParameters = (parameter: string, name: string): Record<string, string> => ({
  [parameter]: labelOf(name),
  ...(name.isWellFormed() ? {} : { keys: "json" })
})

// --- Editing ---

/** The drafts by key. They are kept when another key is opened, so that no typing is lost. */
const drafts = signal<ReadonlyMap<string, Draft>>(new Map())
/** The unsaved value of the open key; `undefined` if it has none. */
export const draft = computed(() => drafts.value.get(key.value ?? "")?.value)
/** The checkbox that makes saving and deleting conditional on the key being as the user has seen it. */
export const isCareful = signal(true)
/** Whether a save or a deletion is in progress. */
export const isChanging = signal(false)

/**
 * Makes the text of the editor the draft. A text area turns every line ending into "\n", so if the value had
 * "\r\n", this puts them back. Otherwise a small edit would change every line of a Windows file.
 */
export const type = (text: string): void => {
  const before = draft.value ?? (current.value === undefined ? undefined : valueOf(current.value))
  const hasWindowsLineEndings = before !== undefined && "value" in before && before.value.includes("\r\n")
  write({ value: hasWindowsLineEndings ? text.replaceAll("\n", "\r\n") : text })
}

/**
 * Makes a value the draft of the open key, or drops the draft if the value is the stored one. This sends
 * nothing to the server.
 */
export const write = (value: Value): void => {
  const { value: name } = key
  if (name === undefined) return
  const { value: stored } = current
  // A change in progress is about to replace the stored value. If the user goes back to that value
  // meanwhile, it has to remain as a draft.
  const isStored = !isChanging.value && stored !== undefined && isSameValue(value, valueOf(stored))
  const seenRevision = drafts.value.get(name)?.seenRevision ?? stored?.revision ?? 0
  setDraft(name, isStored ? undefined : { value, seenRevision })
  report.value = ""
}

/** Replaces the draft of a key, or removes it if `next` is `undefined`. */
const setDraft = (name: string, next: Draft | undefined): void => {
  const others = Array.from(drafts.value).filter(([other]) => other !== name)
  drafts.value = new Map(next === undefined ? others : [...others, [name, next]])
}

// --- Saving and deleting ---

/** A value to write, and the lease to attach the key to. */
type Put = Value & { readonly lease: string | null }

/** Saves the draft of the open key, or an empty value if there is no draft. */
export const save = (): Promise<void> => {
  // Keep the key attached to its lease. Otherwise it would no longer be deleted when its owner goes away.
  const lease = current.value === undefined ? deletedLease : current.value.lease
  return changeOpenKey({ ...(draft.value ?? { value: "" }), lease }, "Saved.")
}

export const remove = (): Promise<void> =>
  changeOpenKey(undefined, "Deleted. To bring it back, choose an earlier value and save it.")

/** Writes the open key, or deletes it if `put` is `undefined`, and reports the outcome. */
const changeOpenKey = async (put: Put | undefined, successText: string): Promise<void> => {
  const name = key.value
  if (name === undefined) return
  const isDeletion = put === undefined
  const draftBefore = drafts.value.get(name)
  const { lease = null, revision: currentRevision = 0 } = current.value ?? {}
  const seenRevision = draftBefore?.seenRevision ?? currentRevision
  // The draft may date from before the key was created, but a deletion cannot expect the key to be absent.
  const expectedRevision = isDeletion && seenRevision === 0 ? currentRevision : seenRevision

  isChanging.value = true
  const answer = await sendChange(name, put, isCareful.value ? expectedRevision : undefined)

  if ("problem" in answer) {
    // After a conflict, read the key to show the user what it has become.
    const found = answer.isConflict === true ? await readKey(name) : undefined
    isChanging.value = false
    if (found === undefined || "problem" in found) reportIfOpen(name, asSentence(answer.problem))
    else onConflict(name, found.entry)
    return
  }

  if (isDeletion) await addVersionsFromHistory(name, currentRevision)
  isChanging.value = false
  const { revision } = answer.result
  // If the user has kept typing during the request, the newer text stays a draft, on top of this change.
  const draftAfter = drafts.value.get(name)
  const isEditedSince =
    draftAfter !== undefined &&
    (draftBefore === undefined || !isSameValue(draftAfter.value, draftBefore.value))
  batch(() => {
    setDraft(name, isEditedSince ? { ...draftAfter, seenRevision: isDeletion ? 0 : revision } : undefined)
    if (key.value !== name) return
    report.value = isEditedSince ? "" : successText
    deletedLease = isDeletion ? lease : null
    if (!isDeletion) addVersion({ revision, entry: entryAfterPut(name, put, revision) })
  })
}

/**
 * A conditional change was refused, because someone else has changed the key to `entry` (`undefined` if they
 * have deleted it). Tells the user, and counts that entry as seen, so that a second attempt overwrites it.
 */
const onConflict = (name: string, entry: JsonEntry | undefined): void => {
  const unsaved = drafts.value.get(name)
  if (unsaved !== undefined) setDraft(name, { ...unsaved, seenRevision: entry?.revision ?? 0 })
  if (entry !== undefined && key.value === name) addVersion({ revision: entry.revision, entry })
  const change = entry === undefined ? "was deleted" : `is now “${beginningOf(valueOf(entry))}”`
  // The value ends the message, because right-to-left characters in it could reorder any text after it.
  reportIfOpen(
    name,
    `Nothing has been changed yet. Press the button again to continue, although the value ${change}`
  )
}

const reportIfOpen = (name: string, text: string): void => {
  if (key.value === name) report.value = text
}

/**
 * Writes a key, or deletes it if `put` is `undefined`. `expectedRevision` is the revision that the key must
 * have, 0 if it must not exist, or `undefined` for an unconditional change.
 */
const sendChange = (name: string, put: Put | undefined, expectedRevision: number | undefined) => {
  // The key is always sent as a JSON string, because some keys, such as "..", cannot be a segment of a path.
  const query = new URLSearchParams({ keys: "json" })
  if (expectedRevision === 0) query.set("ifAbsent", "true")
  else if (expectedRevision !== undefined) query.set("ifMatch", `${expectedRevision}`)
  if (put?.lease != null) query.set("lease", put.lease)
  const path = `/kv/${encodeURIComponent(JSON.stringify(name))}?${query.toString()}`
  return Request.writeValue<{ readonly revision: number }>(path, put && toBytes(put))
}

/** Derives the open key's entry after a successful write, so that the editor need not wait for a poll. */
const entryAfterPut = (name: string, put: Put, revision: number): JsonEntry => {
  const { createRevision = revision, version = 0 } = current.value ?? {}
  return { key: name, ...put, revision, createRevision, version: version + 1 }
}

// --- Values and keys as text ---

export const valueOf = ({ base64, value = "" }: JsonEntry): Value =>
  base64 === undefined ? { value } : { base64 }

const isSameValue = (one: Value, other: Value): boolean => JSON.stringify(one) === JSON.stringify(other)

const toBytes = (value: Value): Uint8Array<ArrayBuffer> =>
  "value" in value
    ? new TextEncoder().encode(value.value)
    : Uint8Array.from(atob(value.base64), (character) => character.charCodeAt(0))

/** The first `maxLength` characters of a value. A binary value is shown in base64, and labelled as such. */
export const textOf = (value: Value, maxLength: number): string =>
  "value" in value ? value.value.slice(0, maxLength) : `${value.base64.slice(0, maxLength)} (base64)`

/** A preview of a value, for a single line. */
export const beginningOf = (value: Value): string => textOf(value, previewLength)

/**
 * A key as the page shows it. The server represents each byte that is not UTF-8 as a lone surrogate, and
 * those all look alike in a browser. So such a key is shown as a JSON string, in which they are escaped.
 */
export const labelOf = (name: string): string => (name.isWellFormed() ? name : JSON.stringify(name))
