/**
 * Makes the live queries of a set change together (see `model/QuerySet.ts`).
 *
 * The answers of a set are consistent whenever none of its queries is outdated, because nothing that they
 * have read has changed since. So a transition needs no snapshot, only one synchronous step that leaves no
 * query outdated. Usually that step is short: a write outdates few queries, and `LiveQueries` has run them
 * already. Otherwise the set works in time slices. If writes keep undoing that work, it runs all that is left
 * in one longer step, and if that step is too long, the most expensive queries fail. A set with an outdated
 * slow query waits for its slot (`TimeBudget.ts`), in which it takes the longer step at once.
 */
import {
  AccessDenied,
  Lagging,
  Overloaded,
  QueryTooExpensive,
  type SpecificReason
} from "../../../RaftError.ts"
import { isStop } from "../../raft/errors/Reason.ts"
import * as TimeSlice from "../../util/TimeSlice.ts"
import * as Authorization from "../definition/Authorization.ts"
import type { Machine } from "../definition/Machine.ts"
import type { AppliedState } from "../model/AppliedState.ts"
import type { Subscription } from "../model/Handler.ts"
import { maxWatchedKeys, type QueryResult, type SetChange, type Transition } from "../model/QuerySet.ts"
import type { Sender } from "../model/Sender.ts"
import * as Starvation from "../model/Starvation.ts"
import { toQueryFailure, UnconfirmedRead } from "../sessions/Channel.ts"
import type { KeyTable } from "../sessions/KeyTable.ts"
import type { AfterBarrier } from "./FirstAnswers.ts"
import type { LiveQueries, Watch } from "./LiveQueries.ts"
import { Cost } from "./TimeBudget.ts"

/** What the sets of one machine need of their node. */
export interface Host {
  readonly machine: Machine
  readonly view: () => AppliedState
  readonly liveQueries: () => LiveQueries
  readonly keys: Pick<KeyTable, "watch">
  readonly checkRemoved: () => Error | undefined
  readonly afterBarrier: AfterBarrier
  readonly commitIndex: () => number
  readonly nowMillis: () => number
  readonly cpuMillis: () => number
  /** How long the queries of a set may block the event loop together, not counting the most expensive one. */
  readonly maxStepMillis: number
}

/** `next` throws if this node cannot serve the set at all. */
export type QuerySet = ReturnType<Open>

export type Open = ReturnType<typeof make>

interface Member {
  readonly id: number
  readonly query: Uint8Array
  readonly watch: Watch
  readonly close: () => void
  /** Until its read is confirmed, a query is no part of the state. */
  hasJoined: boolean
  /** Its result has changed, though perhaps in a run for another subscriber. */
  isWoken: boolean
}

/** Each step looks at all queries of its set, outside of any time slice. */
const maxQueries = 1024

/** How often writes may undo the work of a time slice before the set stops yielding. */
const maxSetbacks = 3

/** How many long steps in a row may be slow for lack of CPU time before a query fails. */
const maxStarvedSteps = 3

/**
 * Queries with the same payload share their answer, which `KeptAnswers` counts once. But a state is sent with
 * a copy for each of them, so the copies need a limit of their own.
 */
const maxRepeatedBytes = 16 * 1024 * 1024

const isDue = ({ hasJoined, isWoken, watch }: Member) => hasJoined && (isWoken || watch.isOutdated())
const isUnmeasured = ({ watch }: Member) => watch.costMillis() === undefined
const costOf = ({ watch }: Member) => watch.costMillis() ?? 0
const byCost = (a: Member, b: Member) => costOf(a) - costOf(b)

export const make = (host: Host) => (after: number, caller: Sender | undefined, onReady: () => void) => {
  const { machine, maxStepMillis, nowMillis } = host
  const { budget } = host.liveQueries()
  const members = new Map<number, Member>()
  /** For each query that has not joined: has an item when its read is confirmed. */
  const joining = new Map<Member, Subscription<true>>()
  /** The results since the last transition. Each is replaced until a step leaves no query outdated. */
  let results = new Map<number, QueryResult>()
  /** The last query for which the set had to wait for a slot. It may have been removed since. */
  let lastSlow: Member | undefined
  let isConfirmed = false
  let isClosed = false
  /** For each watched key, oldest first: the function that ends its watch. */
  const watchedKeys = new Map<string, () => void>()
  /** The watched keys that the next transition reports. */
  const includedKeys = new Set<string>()
  let progress = { dueBefore: Infinity, setbacks: 0, starvedSteps: 0 }

  const remove = (id: number): void => {
    const member = members.get(id)
    results.delete(id)
    if (member === undefined) return
    members.delete(id)
    joining.delete(member)
    member.hasJoined = false
    member.close()
    if (member === lastSlow) onReady()
  }

  const fail = (id: number, reason: SpecificReason): void => {
    remove(id)
    results.set(id, { reason, hasEnded: true })
  }

  /** Reports a failure for a query instead of adding it. */
  const refuse = (id: number, reason: SpecificReason): void => {
    fail(id, reason)
    onReady()
  }

  const add = (id: number, query: Uint8Array): void => {
    remove(id)
    if (members.size >= maxQueries)
      return refuse(
        id,
        new Overloaded({ kind: "CallerQuota", bound: "liveQueriesPerPage", limit: maxQueries })
      )
    let watch: Watch
    try {
      watch = host.liveQueries().watch(query, caller, () => {
        member.isWoken = true
        onReady()
      })
    } catch (cause) {
      return refuse(id, toQueryFailure(cause))
    }
    const confirmation = host.afterBarrier<true>({ next: () => true, close: watch.close }, onReady)
    const member: Member = { id, query, watch, close: confirmation.close, hasJoined: false, isWoken: true }
    members.set(id, member)
    joining.set(member, confirmation)
  }

  const forgetKey = (key: string): void => {
    watchedKeys.get(key)?.()
    watchedKeys.delete(key)
    includedKeys.delete(key)
  }

  const watchKey = (key: string): void => {
    forgetKey(key)
    if (watchedKeys.size >= maxWatchedKeys) forgetKey(watchedKeys.keys().next().value!)
    // A client that may not call for this user must not learn which keys the user has.
    if (caller !== undefined && Authorization.checkForwarding(machine, host.view().current, caller)) return
    const stop = host.keys.watch(key, caller, () => {
      includedKeys.add(key)
      onReady()
    })
    watchedKeys.set(key, stop)
  }

  /**
   * A confirmed read is at least as new as all that the subscriber has seen, except during a migration: this
   * node then answers from the old state, while a faster one may have shown the new one. An index that is not
   * even committed comes from a different history, such as that before a backup was restored, and is
   * ignored.
   */
  const checkNotBehind = (): void => {
    const [{ appliedIndex }, commitIndex] = [host.view(), host.commitIndex()]
    if (appliedIndex < after && after <= commitIndex)
      throw new UnconfirmedRead(new Lagging({ appliedIndex, commitIndex }))
  }

  const addConfirmed = (): void => {
    for (const [member, confirmation] of joining) {
      if (confirmation.next() === undefined) continue
      if (!isConfirmed) checkNotBehind()
      isConfirmed = member.hasJoined = true
      joining.delete(member)
    }
  }

  const take = (member: Member): void => {
    member.isWoken = false
    try {
      const outcome = member.watch.next()
      if (outcome === undefined) return
      results.set(member.id, outcome instanceof AccessDenied ? { reason: outcome, hasEnded: false } : outcome)
    } catch (cause) {
      if (cause instanceof Cost) {
        lastSlow = member
        throw cause
      }
      const reason = toQueryFailure(cause)
      if (isStop(reason)) throw cause
      fail(member.id, reason)
    }
  }

  /** Takes the results of `due` in one step. `false` if the time was up before the last. */
  const takeAll = (due: ReadonlyArray<Member>, limitMillis: number): boolean => {
    const beganMillis = nowMillis()
    for (const member of due) {
      if (member !== due[0] && nowMillis() - beganMillis > limitMillis) return false
      take(member)
    }
    return true
  }

  /** Ends the most expensive of `due`, and further ones until the others fit into one step. */
  const shed = (due: ReadonlyArray<Member>, isStarved: boolean): void => {
    const left = due.filter(({ id }) => members.has(id)).toSorted(byCost)
    let countedMillis = Infinity
    while (left.length > 1 && countedMillis > maxStepMillis) {
      const { id, query } = left.pop()!
      countedMillis = left.slice(0, -1).reduce((sum, member) => sum + costOf(member), 0)
      const method = machine.query.decode(query)._tag
      fail(
        id,
        isStarved
          ? Starvation.toError(maxStepMillis)
          : new QueryTooExpensive({ bound: "liveQueriesTime", limit: maxStepMillis, method })
      )
    }
  }

  const takeInLongStep = (due: ReadonlyArray<Member>): boolean => {
    const [beganMillis, beganCpuMillis] = [nowMillis(), host.cpuMillis()]
    if (takeAll(due, maxStepMillis)) return true
    const isStarved = Starvation.isStarved(host.cpuMillis() - beganCpuMillis, nowMillis() - beganMillis)
    if (!isStarved || ++progress.starvedSteps >= maxStarvedSteps) shed(due, isStarved)
    return false
  }

  /**
   * Whether no query is outdated afterwards. The cheap ones go first, so that one slow query does not end the
   * step early.
   */
  const bringUpToDate = (): boolean => {
    // This throws while the set waits, so that it does no work that writes would undo.
    if (lastSlow?.hasJoined === true && !budget.isInSlot()) take(lastSlow)
    const due = Array.from(members.values()).filter(isDue).toSorted(byCost)
    if (due.length === 0) return true
    // Each step takes some queries off the list. If the list is no shorter for that, writes have outdated as
    // many again.
    const setbacks = progress.setbacks + (due.length >= progress.dueBefore ? 1 : 0)
    // All costs are measured before a query may fail, so that it is known which one is the most expensive.
    const isUpToDate =
      setbacks < maxSetbacks || due.some(isUnmeasured)
        ? takeAll(due, budget.isInSlot() ? maxStepMillis : TimeSlice.sliceMillis)
        : takeInLongStep(due)
    // A step that must wait for a slot has thrown, so it does not count.
    progress = { ...progress, dueBefore: due.length, setbacks }
    return isUpToDate
  }

  /** Counts the whole state, because a subscriber may combine several transitions into one. */
  const limitRepeats = (): void => {
    const seen = new Set<Uint8Array>()
    let bytes = 0
    for (const { id, watch } of Array.from(members.values())) {
      const answer = watch.answer()
      if (answer === undefined) continue
      if (!seen.has(answer)) seen.add(answer)
      else if ((bytes += answer.byteLength) > maxRepeatedBytes)
        fail(
          id,
          new Overloaded({ kind: "CallerQuota", bound: "liveQueryBytesPerCaller", limit: maxRepeatedBytes })
        )
    }
  }

  const next = (): Transition | undefined => {
    const removed = host.checkRemoved()
    if (removed !== undefined) throw removed
    addConfirmed()
    if (!bringUpToDate()) {
      onReady()
      return undefined
    }
    progress = { dueBefore: Infinity, setbacks: 0, starvedSteps: 0 }
    if (results.size === 0 && includedKeys.size === 0) return undefined
    if (members.size > 1) limitRepeats()
    const index = isConfirmed ? host.view().appliedIndex : after
    const transition = { index, results, includedKeys: Array.from(includedKeys), isSlow: budget.isInSlot() }
    results = new Map()
    transition.includedKeys.forEach(forgetKey)
    return transition
  }

  const close = (): void => {
    isClosed = true
    for (const stop of watchedKeys.values()) stop()
    for (const id of Array.from(members.keys())) remove(id)
  }

  return {
    ...budget.pace({ next, close }, onReady),
    change: (change: SetChange) => {
      if (isClosed) return
      if (change._tag === "Add") add(change.id, change.query)
      else if (change._tag === "Remove") remove(change.id)
      else watchKey(change.key)
    },
    refuse,
    /** Whether a coming transition reports this key. */
    isKeyIncluded: (key: string) => includedKeys.has(key)
  }
}
