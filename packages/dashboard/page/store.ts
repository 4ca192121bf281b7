/** The keys: a list that follows the store, and one key with its earlier values. */
import type { JsonEntry } from "@effect-raft/kv/KvHttp"
import type { HistoryResult, RangeResult } from "@effect-raft/kv/internal/http/RangeApi"
import { batch, computed, effect, signal } from "@preact/signals"
import { commitOf, knownLeaderOf } from "./frames.ts"
import * as Request from "./request.ts"
import { asSentence } from "./sentences.ts"
import * as state from "./state.ts"

type Range = typeof RangeResult.Type

/** The beginning of the keys in the list. */
export const search = signal("")
/** The most keys in the list. */
const maxRows = 50
/** The list shows the beginning of each value: a hundred characters. */
const maxRowBytes = 400
export const list = signal<Range | undefined>(undefined)

let isReading = false
let nextMillis = 0
let shown: { readonly prefix: string; readonly commit: number } | undefined

/** Reads the list again if it may have changed. */
const refresh = async (prefix: string, commit: number): Promise<void> => {
  const startedMillis = performance.now()
  if (isReading || (shown?.prefix === prefix && (shown.commit === commit || startedMillis < nextMillis)))
    return
  isReading = true
  const answer = await Request.get<Range>("/kv", {
    prefix,
    limit: `${maxRows}`,
    maxValueBytes: `${maxRowBytes}`,
    values: "text"
  })
  isReading = false
  nextMillis = Request.nextPollMillis(startedMillis)
  shown = { prefix, commit: "result" in answer ? commit : -1 }
  if ("result" in answer) {
    list.value = answer.result
    const [first] = answer.result.entries
    // So that the page shows at the beginning what it can do.
    if (key.value === undefined && first !== undefined) open(first.key)
    else if (key.value !== undefined) void update(key.value)
  }
  if (search.value !== prefix) await refresh(search.value, commit)
}

/** The value of a key after a write, or that it was deleted. */
export interface Version {
  readonly revision: number
  /** `undefined` if the key was deleted. */
  readonly entry: JsonEntry | undefined
}

/** Text, or bytes that are no text. */
export type Value = { readonly value: string } | { readonly base64: string }

/** The key in the editor. */
export const key = signal<string | undefined>(undefined)
/** Its values, newest first. Empty if there was none, as far as the server remembers. */
export const versions = signal<ReadonlyArray<Version>>([])
export const current = computed(() => versions.value[0]?.entry)
/**
 * Whether the store has told what the key is, or that it does not exist. Before that nothing can be saved.
 */
export const isRead = signal(false)

interface Draft {
  /** What the user has written, or an earlier value. */
  readonly value: Value
  /** The revision of the value that it replaces; 0 if there was none. */
  readonly seenRevision: number
}

/** By key, so that nothing is lost when another key is opened. */
const drafts = signal<ReadonlyMap<string, Draft>>(new Map())

const setDraft = (name: string, next: Draft | undefined): void => {
  const others = Array.from(drafts.value).filter(([other]) => other !== name)
  drafts.value = new Map(next === undefined ? others : [...others, [name, next]])
}

/** What is not saved yet; `undefined` as long as that is nothing. */
export const draft = computed(() => drafts.value.get(key.value ?? "")?.value)
/** Whether a value is only saved if the one that the user has seen is still there. */
export const isCareful = signal(true)
/** Whether a change was sent that has no answer yet. */
export const isChanging = signal(false)
/** What became of the last change. */
export const report = signal("")

const maxVersions = 7
/** Whether the server was asked what the key has been, which does not exist. */
let isHistoryRead = false

export const valueOf = ({ base64, value = "" }: JsonEntry): Value =>
  base64 === undefined ? { value } : { base64 }

const isSame = (one: Value, other: Value): boolean => JSON.stringify(one) === JSON.stringify(other)

/** As much of a value as this number of characters, followed by what it is if it is no text. */
export const textOf = (value: Value, maxLength: number): string =>
  "value" in value ? value.value.slice(0, maxLength) : `${value.base64.slice(0, maxLength)} (base64)`

/** As much of a value as a line has space for. */
export const beginningOf = (value: Value): string => textOf(value, 100)

/**
 * Takes what was typed. Browsers turn all ends of lines into "\n", and a file for Windows would be another
 * one after that.
 */
export const type = (text: string): void => {
  const before = draft.value ?? (current.value === undefined ? undefined : valueOf(current.value))
  const hasReturns = before !== undefined && "value" in before && before.value.includes("\r\n")
  write({ value: hasReturns ? text.replaceAll("\n", "\r\n") : text })
}

export const write = (value: Value): void => {
  const { value: name } = key
  if (name === undefined) return
  const { value: now } = current
  // While a change is on its way, the current value is about to be another one.
  const isPresent = !isChanging.value && now !== undefined && isSame(value, valueOf(now))
  const seenRevision = drafts.value.get(name)?.seenRevision ?? now?.revision ?? 0
  setDraft(name, isPresent ? undefined : { value, seenRevision })
  report.value = ""
}

/** Adds a version unless it is known, as that of a change made here. */
const add = (version: Version): void => {
  if (versions.value.some(({ revision }) => revision === version.revision)) return
  versions.value = [...versions.value, version]
    .toSorted((one, other) => other.revision - one.revision)
    .slice(0, maxVersions)
}

/** A key as it is shown: a JSON string if it has bytes that are not UTF-8, which would all look alike. */
export const labelOf = (name: string): string => (name.isWellFormed() ? name : JSON.stringify(name))

const inQuery = (parameter: string, name: string): Record<string, string> => ({
  [parameter]: labelOf(name),
  ...(name.isWellFormed() ? {} : { keys: "json" })
})

/** Reads one key, now or at an earlier revision. */
const read = async (
  name: string,
  at: Readonly<Record<string, string>> = {}
): Promise<{ readonly entry: JsonEntry | undefined } | { readonly problem: string }> => {
  // The first key that begins with this one is the key itself, if it exists.
  const answer = await Request.get<Range>("/kv", {
    ...inQuery("prefix", name),
    limit: "1",
    values: "text",
    ...at
  })
  if ("problem" in answer) return answer
  return { entry: answer.result.entries.find((entry) => entry.key === name) }
}

/**
 * Reads what has become of the key, and the values before that until one is known, as far as the server
 * remembers them.
 */
const update = async (name: string): Promise<void> => {
  const known = versions.value[0]
  if (isRead.value && known?.entry !== undefined) {
    // The value may be large, so it is only read if it is new.
    const now = await read(name, { keysOnly: "true" })
    if (key.value !== name || ("entry" in now && now.entry?.revision === known.revision)) return
  }
  let found = await read(name)
  if (key.value !== name) return
  if ("problem" in found) {
    // Without a leader the store does not answer.
    if (shown !== undefined) shown = { ...shown, commit: -1 }
    if (!isRead.value) report.value = `It cannot be read: ${asSentence(found.problem)}`
    return
  }
  if (!isRead.value) {
    isRead.value = true
    report.value = ""
  }
  if (found.entry === undefined) {
    if (!isHistoryRead || known?.entry !== undefined) await readHistory(name, known?.revision ?? 0)
    return
  }
  for (let count = 0; count < maxVersions; count++) {
    const entry: JsonEntry | undefined = "entry" in found ? found.entry : undefined
    if (entry === undefined || entry.revision <= (known?.revision ?? 0) || key.value !== name) return
    add({ revision: entry.revision, entry })
    if (entry.version === 1) return
    found = await read(name, { revision: `${entry.revision - 1}` })
  }
}

/** Only the history tells when a key was deleted, and what it was before. */
const readHistory = async (name: string, after: number): Promise<void> => {
  const query = { ...inQuery("key", name), after: `${after}`, values: "text" }
  const answer = await Request.get<typeof HistoryResult.Type>("/history", query)
  if (key.value !== name || "problem" in answer) return
  isHistoryRead = true
  const { changes, revision } = answer.result
  for (const change of changes) add({ revision: change.revision, entry: change.entry ?? undefined })
  // The server does not remember the deletion. What this page still knows may be the last copy of the value.
  if (changes.length === 0 && current.value?.revision === after) add({ revision, entry: undefined })
}

/** The lease that the key had when it was deleted here. After other deletions the lease may have ended. */
let deletedLease: string | null = null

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
  void update(name)
}

type Put = Value & { readonly lease: string | null }

const toBytes = (value: Value): Uint8Array<ArrayBuffer> =>
  "value" in value
    ? new TextEncoder().encode(value.value)
    : Uint8Array.from(atob(value.base64), (character) => character.charCodeAt(0))

/** Writes or deletes a key. `expected` is the revision that it must have, or 0 if it must not exist. */
const send = (name: string, put: Put | undefined, expected: number | undefined) => {
  // As a JSON string, because a path cannot contain every key.
  const query = new URLSearchParams({ keys: "json" })
  if (expected === 0) query.set("ifAbsent", "true")
  else if (expected !== undefined) query.set("ifMatch", `${expected}`)
  if (put?.lease != null) query.set("lease", put.lease)
  const path = `/kv/${encodeURIComponent(JSON.stringify(name))}?${query.toString()}`
  return Request.writeValue<{ readonly revision: number }>(path, put && toBytes(put))
}

/** Saves a value, or deletes the key if there is none. */
const change = async (put: Put | undefined, done: string): Promise<void> => {
  const name = key.value
  if (name === undefined) return
  const sent = drafts.value.get(name)
  const { lease = null, revision: currentRevision = 0 } = current.value ?? {}
  const seen = sent?.seenRevision ?? currentRevision
  const expected = put === undefined && seen === 0 ? currentRevision : seen
  const tell = (text: string): void => {
    if (key.value === name) report.value = text
  }
  isChanging.value = true
  const answer = await send(name, put, isCareful.value ? expected : undefined)
  if ("result" in answer && put === undefined) await readHistory(name, currentRevision)
  const found = "problem" in answer && answer.isConflict === true ? await read(name) : undefined
  isChanging.value = false
  // The user may have gone on writing, or have opened another key.
  const written = drafts.value.get(name)
  if ("result" in answer) {
    const { revision } = answer.result
    const isNewer = written !== undefined && (sent === undefined || !isSame(written.value, sent.value))
    return batch(() => {
      setDraft(name, isNewer ? { ...written, seenRevision: put === undefined ? 0 : revision } : undefined)
      tell(isNewer ? "" : done)
      if (key.value !== name) return
      deletedLease = put === undefined ? lease : null
      if (put !== undefined) add({ revision, entry: entryOf(name, put, revision) })
    })
  }
  if (found === undefined || "problem" in found) return tell(asSentence(answer.problem))
  const { entry } = found
  if (written !== undefined) setDraft(name, { ...written, seenRevision: entry?.revision ?? 0 })
  if (entry !== undefined && key.value === name) add({ revision: entry.revision, entry })
  const now = entry === undefined ? "was deleted" : `is now “${beginningOf(valueOf(entry))}”`
  // The value is last, because it may change the direction of the text after it.
  tell(`Nothing has been changed yet. Press the button again to continue, although the value ${now}`)
}

const entryOf = (name: string, put: Put, revision: number): JsonEntry => {
  const { createRevision = revision, version = 0 } = current.value ?? {}
  return { key: name, ...put, revision, createRevision, version: version + 1 }
}

export const save = (): Promise<void> => {
  // Without its lease, the key would stay when its owner has gone.
  const lease = current.value === undefined ? deletedLease : current.value.lease
  return change({ ...(draft.value ?? { value: "" }), lease }, "Saved.")
}

export const remove = (): Promise<void> =>
  change(undefined, "Deleted. To bring it back, choose an earlier value and save it.")

/** Begins to follow the store. */
export const start = (): void => {
  effect(() => {
    const { value: frame } = state.frame
    // Without a leader the store does not answer.
    if (frame?.keys != null && knownLeaderOf(frame) !== undefined) void refresh(search.value, commitOf(frame))
  })
}
