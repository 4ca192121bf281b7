/**
 * The watches of one stream. Nothing is queued: while the client does not read, its watches stay behind in
 * the node's history.
 *
 * All methods run inside a read of the node, and return the responses to send, in order.
 */
import { sliceMillis } from "@effect-raft/core/unstable"
import type { Cursor } from "@effect-raft/core/StateMachine"
import * as Key from "@effect-raft/kv/Key"
import type { Bounds, Change } from "@effect-raft/kv/Kv"
import type { KvState } from "@effect-raft/kv/KvMachine"
import { LocalWatch } from "@effect-raft/kv/unstable"
import * as EtcdError from "../protocol/EtcdError.ts"
import type * as M from "../protocol/KvMessages.ts"
import type { Init } from "../protocol/Table.ts"
import { boundsOf, clamp, keyValueOf, revisionOf } from "./Requests.ts"

type Response = Init<M.WatchResponse>

interface Watcher {
  readonly id: bigint
  readonly request: Pick<M.WatchCreateRequest, "filters" | "fragment" | "progress_notify">
  readonly range: Bounds
  readonly cursor: Cursor<LocalWatch.Event>
  /** The revision after which the client would resume. */
  known: number
  isNew: boolean
  /** Whether it has had no response since the last tick. */
  isQuiet: boolean
}

/** The most watches of a node. */
const maxWatches = 100_000
/**
 * The size of the events after which a response is complete, and the work after which other fibers may run.
 */
const batchBytes = 512 * 1024
const eventBytes = 128
/** A client that asks for fragments gets none above this, unless one event is larger. */
const fragmentBytes = 1536 * 1024
/**
 * A client with `progress_notify` is told of progress early if it is this many revisions behind, or the
 * history is about to pass it.
 */
const farBehind = 1024

/** The id of responses that belong to no single watch. */
const noWatch = -1n

export interface Options {
  readonly header: (revision: number) => M.ResponseHeader
  readonly checkRead: (state: KvState, range: Bounds) => EtcdError.EtcdError | undefined
  /** Asks for a call of `deliver`. It runs in the middle of a command. */
  readonly wake: () => void
  /** A monotonic clock. */
  readonly nowMillis: () => number
}

export class Watchers {
  private readonly options: Options
  private readonly all = new Map<bigint, Watcher>()
  /**
   * The watchers that may have something to send. All others have sent all changes up to the node's revision.
   */
  private readonly ready = new Set<Watcher>()
  private nextId = 0n
  private wantsProgress = false
  private isTickDue = false

  constructor(options: Options) {
    this.options = options
  }

  handle(state: KvState, { request_union: request }: M.WatchRequest): ReadonlyArray<Response> {
    if (request?._tag === "create_request") return [this.create(state, request.value)]
    if (request?._tag === "progress_request") this.wantsProgress = true
    const watcher = request?._tag === "cancel_request" ? this.all.get(request.value.watch_id) : undefined
    return watcher === undefined
      ? []
      : [this.cancel(watcher, { header: this.options.header(state.revision) })]
  }

  /** The interval of `progress_notify` has passed. */
  tick(): void {
    this.isTickDue = true
    this.options.wake()
  }

  deliver(state: KvState): ReadonlyArray<Response> {
    const responses: Array<Response> = []
    const endMillis = this.options.nowMillis() + sliceMillis
    let bytes = 0
    // A watcher that is ready again is added at the end, and waits for the next call.
    for (let left = this.ready.size; left > 0 && bytes < batchBytes; left--) {
      const [watcher] = this.ready
      this.ready.delete(watcher!)
      bytes += eventBytes + this.deliverOne(state, watcher!, responses)
      // Bytes do not limit the time: a watch that resumes without history searches its whole range, and sends
      // nothing.
      if (this.options.nowMillis() >= endMillis) break
    }
    if (this.ready.size > 0) this.options.wake()
    if (this.isTickDue || this.wantsProgress) this.reportProgress(state, responses)
    return responses
  }

  close(): void {
    for (const { cursor } of this.all.values()) cursor.close()
  }

  private create(state: KvState, request: M.WatchCreateRequest): Response {
    const header = this.options.header(state.revision)
    // etcd takes an empty key for the first one.
    const range = boundsOf(request.key.byteLength === 0 ? { ...request, key: new Uint8Array(1) } : request)
    const refusal = this.checkCreate(state, request, range)
    if (refusal !== undefined)
      return { header, watch_id: noWatch, created: true, canceled: true, cancel_reason: refusal }
    while (request.watch_id === 0n && this.all.has(this.nextId)) this.nextId += 1n
    const id = request.watch_id === 0n ? this.nextId++ : request.watch_id
    const after =
      request.start_revision === 0 ? state.revision : revisionOf(clamp(request.start_revision) - 1)
    const onReady = () => {
      this.ready.add(watcher)
      this.options.wake()
    }
    const cursor = LocalWatch.open(state, { range, after, previous: request.prev_kv }, onReady)
    // The whole request could be kilobytes.
    const { fragment, progress_notify } = request
    const kept = {
      filters: [0, 1].filter((type) => request.filters.includes(type)),
      fragment,
      progress_notify
    }
    const watcher: Watcher = { id, request: kept, range, cursor, known: after, isNew: true, isQuiet: true }
    this.all.set(id, watcher)
    onReady()
    return { header, watch_id: id, created: true }
  }

  private checkCreate(state: KvState, request: M.WatchCreateRequest, range: Bounds): string | undefined {
    if (request.start_revision < 0) return EtcdError.compacted.message
    if (Math.max(request.key.byteLength, request.range_end.byteLength) > Key.maxBytes)
      return `effect-raft: a key can be at most ${Key.maxBytes} bytes`
    const denied = this.options.checkRead(state, range)
    if (denied !== undefined) return reasonOf(denied)
    if (range.to !== null && Key.compare(range.from, range.to) >= 0) return "mvcc: watcher range is empty"
    if (request.watch_id !== 0n && this.all.has(request.watch_id))
      return "mvcc: duplicate watch ID provided on the WatchStream"
    return state.usage().watches < maxWatches
      ? undefined
      : `effect-raft: this node has reached its limit of ${maxWatches} watches; use another node`
  }

  private cancel(watcher: Watcher, fields: Response): Response {
    watcher.cursor.close()
    this.all.delete(watcher.id)
    this.ready.delete(watcher)
    return { ...fields, watch_id: watcher.id, canceled: true }
  }

  /** Returns the size of the events. */
  private deliverOne(state: KvState, watcher: Watcher, responses: Array<Response>): number {
    const { header, checkRead } = this.options
    const denied = checkRead(state, watcher.range)
    if (denied !== undefined) {
      responses.push(
        this.cancel(watcher, { header: header(state.revision), cancel_reason: reasonOf(denied) })
      )
      return 0
    }
    const changes: Array<Init<M.Event>> = []
    let [bytes, revision, isNotice] = [0, watcher.known, false]
    let item: LocalWatch.Event | undefined
    while (bytes < batchBytes) {
      item = watcher.cursor.next()
      if (item?._tag !== "Changes") break
      revision = item.revision
      isNotice = item.changes.length === 0 && !watcher.isNew
      for (const change of item.changes) {
        const event = eventOf(change, revision)
        bytes += sizeOf(event)
        // The filters have the numbers of the types that they drop.
        if (!watcher.request.filters.includes(event.type!)) changes.push(event)
      }
    }
    watcher.isNew = false
    if (bytes >= batchBytes) this.ready.add(watcher)
    // Other clients rely on events in every response.
    const isNoticeDue = watcher.request.progress_notify && (isNotice || revision - watcher.known >= farBehind)
    if (changes.length > 0 || isNoticeDue) {
      const parts = watcher.request.fragment ? fragmentsOf(changes) : [changes]
      for (const events of parts)
        responses.push({
          header: header(revision),
          watch_id: watcher.id,
          events,
          fragment: events !== parts.at(-1)
        })
      watcher.known = revision
      watcher.isQuiet = false
    }
    if (item?._tag === "Compacted")
      responses.push(
        this.cancel(watcher, { header: { ...header(0), revision: 0 }, compact_revision: item.oldest + 1 })
      )
    return bytes
  }

  /**
   * A client resumes after the revision of a notice, so only a watch that has sent all changes up to it gets
   * one.
   */
  private reportProgress({ revision }: KvState, responses: Array<Response>): void {
    const header = this.options.header(revision)
    const isCurrent = (watcher: Watcher) => !this.ready.has(watcher) && watcher.known <= header.revision
    if (this.isTickDue) {
      for (const watcher of this.all.values()) {
        if (watcher.request.progress_notify && watcher.isQuiet && isCurrent(watcher))
          responses.push({ header, watch_id: watcher.id })
        watcher.isQuiet = true
      }
      this.isTickDue = false
    }
    // The request waits for watches that are catching up. As in etcd, it is dropped if one begins in the
    // future.
    if (!this.wantsProgress || this.ready.size > 0) return
    this.wantsProgress = false
    if (this.all.size > 0 && Array.from(this.all.values()).every(isCurrent))
      responses.push({ header, watch_id: noWatch })
  }
}

/** etcd's clients recognize an error in a watch by the text of a Go status. */
const reasonOf = ({ code, message }: EtcdError.EtcdError): string =>
  `rpc error: code = ${EtcdError.nameOf(code)} desc = ${message}`

const eventOf = (change: Change, revision: number): Init<M.Event> => ({
  type: change._tag === "Put" ? 0 : 1,
  kv:
    change._tag === "Put"
      ? keyValueOf(change.entry)
      : { key: Key.toBytes(change.key), mod_revision: revision },
  prev_kv: change.previous && keyValueOf(change.previous)
})

const sizeOf = ({ kv, prev_kv }: Init<M.Event>): number =>
  eventBytes +
  kv!.key!.byteLength +
  (kv!.value?.byteLength ?? 0) +
  (prev_kv === undefined ? 0 : sizeOf({ kv: prev_kv }))

/** About the memory of their events. */
export const bytesOf = (responses: ReadonlyArray<Response>): number => {
  let bytes = 0
  for (const { events = [] } of responses) for (const event of events) bytes += sizeOf(event)
  return bytes
}

const fragmentsOf = (events: ReadonlyArray<Init<M.Event>>): ReadonlyArray<ReadonlyArray<Init<M.Event>>> => {
  const fragments: Array<Array<Init<M.Event>>> = [[]]
  let bytes = 0
  for (const event of events) {
    if (bytes > 0 && bytes + sizeOf(event) > fragmentBytes) {
      fragments.push([])
      bytes = 0
    }
    fragments.at(-1)!.push(event)
    bytes += sizeOf(event)
  }
  return fragments
}
