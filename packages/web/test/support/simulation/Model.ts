/**
 * The checks of the simulation of pages (see `Run.ts`). They compare what each page has shown, and how its
 * commands have ended, with the states that the state machine has really had.
 *
 * `replay` computes those states from the state machine's journal, which lists every change in order. The
 * _version_ of a state is the number of changes before it. The model uses neither the code of the queries nor
 * any log index that a server has sent, so a bug in those cannot hide itself.
 *
 * An _observation_ is all that a page shows at one moment (see `Page.ts`). In its lists of posts, a positive
 * number is the id of a real post, and a negative one is the optimistic update for the post with the opposite
 * id.
 */
import type { Coverage } from "./Coverage.ts"
import { isPostList, type Observation, type Page, type Post, type Query, type Shown } from "./Page.ts"
import { type Change, feedRoom, flags, rankOf, rooms } from "./Rooms.ts"

interface State {
  readonly version: number
  /** For each room, the ids of its posts, oldest first. */
  readonly posts: ReadonlyArray<ReadonlyArray<number>>
  readonly activeFlags: ReadonlySet<string>
}

export interface History {
  /** Every state that has existed. The index is its version. */
  readonly states: ReadonlyArray<State>
  /** For the id of each post that was applied, the version of the first state that has it. */
  readonly versions: ReadonlyMap<number, number>
}

/** Computes all states from the journal. Throws if a post was applied twice. */
export const replay = (journal: ReadonlyArray<Change>): History => {
  const states: Array<State> = [{ version: 0, posts: rooms.map(() => []), activeFlags: new Set() }]
  const versions = new Map<number, number>()
  for (const change of journal) {
    const previous = states.at(-1)!
    const version = states.length
    if (change._tag === "SetFlag") {
      const activeFlags = new Set(previous.activeFlags)
      if (change.isSet) activeFlags.add(change.flag)
      else activeFlags.delete(change.flag)
      states.push({ ...previous, version, activeFlags })
      continue
    }
    if (versions.has(change.id)) throw new Error(`post ${change.id} was applied twice`)
    versions.set(change.id, version)
    const posts = previous.posts.map((ids, room) => (change.to.includes(room) ? [...ids, change.id] : ids))
    states.push({ ...previous, version, posts })
  }
  return { states, versions }
}

const isRealPost = (id: number) => id > 0
const isOptimisticUpdate = (id: number) => id < 0

const roomOf = (query: number | "feed") => (query === "feed" ? feedRoom : query)

/**
 * What a query must show to this user in this state. The feed is loaded in parts, so it is expected only up
 * to the rank `feedReach`.
 */
const expectedAnswer = (state: State, user: string, query: Query, feedReach: number): Shown => {
  const { activeFlags, posts, version } = state
  if (query === "version") return version
  const room = roomOf(query)
  if (activeFlags.has(flags.banned(room, user))) return "denied"
  if (activeFlags.has(flags.broken(room))) return "exception"
  if (activeFlags.has(flags.closed(room))) return "closed"
  if (query !== "feed") return posts[room]!
  const visible = posts[room]!.filter((id) => rankOf(id) <= feedReach && !activeFlags.has(flags.hidden(id)))
  return visible.toSorted((a, b) => rankOf(a) - rankOf(b))
}

const isEqual = (a: Shown, b: Shown) =>
  isPostList(a) && isPostList(b) ? a.length === b.length && a.every((id, at) => id === b[at]) : a === b

/** Whether all queries of the page show the latest state right now, without any optimistic update. */
export const showsLatest = ({ states }: History, { observations, read, user }: Page): boolean =>
  Array.from(read()).every(([query, shown]) =>
    isEqual(shown, expectedAnswer(states.at(-1)!, user, query, observations.at(-1)!.feedReach))
  )

/**
 * The answers of an observation that must all come from one state. This leaves out optimistic updates,
 * queries without an answer, and exceptions. A page keeps showing an exception until it retries the query,
 * even if the room has been repaired since.
 */
const listCommittedAnswers = ({ shown }: Observation) =>
  Array.from(shown)
    .filter(([, answer]) => answer !== "nothing" && answer !== "exception")
    .map(([query, answer]) => [query, isPostList(answer) ? answer.filter(isRealPost) : answer] as const)

/** The queries of an observation that show posts, each with its ids, including optimistic updates. */
const listPostLists = ({ shown }: Observation) =>
  Array.from(shown).filter((entry): entry is [number | "feed", ReadonlyArray<number>] => isPostList(entry[1]))

/** The version that the state machine has returned for a command, if its page has got that reply. */
const reportedVersionOf = ({ result }: Post) => (result?._tag === "ApiError" ? undefined : result?.version)

/**
 * An optimistic update may be shown only while its command is pending, only once, and never with its post.
 */
const findWrongUpdate = (observation: Observation): string | undefined => {
  for (const [, ids] of listPostLists(observation)) {
    for (const update of ids.filter(isOptimisticUpdate)) {
      const postId = -update
      const isRepeated = ids.indexOf(update) !== ids.lastIndexOf(update)
      if (ids.includes(postId) || isRepeated) return `post ${postId} is shown twice`
      const isPending = observation.pending.some((post) => post.id === postId)
      if (!isPending) return `the update of post ${postId} outlasts its command`
    }
  }
  return undefined
}

/** The pending posts with an optimistic update that one of their rooms does not show. */
const listPostsWithEndedUpdate = (observation: Observation) =>
  observation.pending.filter(
    ({ id, isOptimistic, to }) =>
      isOptimistic &&
      listPostLists(observation).some(([query, ids]) => to.includes(roomOf(query)) && !ids.includes(-id))
  )

/** An observation as lines for an error message. */
const describeObservation = ({ millis, shown }: Observation) => {
  const lines = Array.from(shown, ([query, answer]) => {
    const text = isPostList(answer)
      ? `${answer.length} posts, ending in ${answer.slice(-6).join(" ")}`
      : answer
    return `\n  ${query}: ${text}`
  })
  return `${lines.join("")}\n  at ${millis} ms`
}

/** The earliest version, from `minVersion` on, whose state gives all answers of the observation. */
const findMatchingVersion = (
  { states }: History,
  user: string,
  observation: Observation,
  minVersion: number
): number | undefined => {
  const answers = listCommittedAnswers(observation)
  for (let version = minVersion; version < states.length; version++) {
    const isMatch = answers.every(([query, answer]) =>
      isEqual(answer, expectedAnswer(states[version]!, user, query, observation.feedReach))
    )
    if (isMatch) return version
  }
  return undefined
}

/** Checks everything that a page has shown, in order, and throws at the first violation. */
export const checkStates = (history: History, { name, observations, user }: Page): void => {
  /**
   * The version that the page is taken to show. Several states can look alike to a page. We take the earliest
   * one that fits, because that rules out the fewest states for the following observations.
   */
  let shownVersion = 0
  /** The highest version that a resolved command of this page has returned so far. */
  let resolvedVersion = 0

  for (const observation of observations) {
    const toError = (problem: string) => new Error(`${name}: ${problem}${describeObservation(observation)}`)

    /** Advances `shownVersion` to a matching state of at least `minVersion`, or throws if there is none. */
    const requireVersion = (minVersion: number, problem: string): void => {
      const version = findMatchingVersion(history, user, observation, Math.max(minVersion, shownVersion))
      if (version !== undefined) {
        shownVersion = version
        return
      }
      const olderVersion = findMatchingVersion(history, user, observation, 0)
      if (olderVersion === undefined) throw toError("this state has never existed")
      throw toError(`${problem}; it shows ${olderVersion}`)
    }

    const wrongUpdate = findWrongUpdate(observation)
    if (wrongUpdate !== undefined) throw toError(wrongUpdate)
    if (observation.isFeedBlank) throw toError("the feed has lost its rows, and is loading again")

    // All queries show the same state, which has existed, and is not older than the one shown before.
    requireVersion(0, `the state has gone back from version ${shownVersion}`)

    // That state includes every command that has resolved.
    if (observation.resolved)
      resolvedVersion = Math.max(resolvedVersion, reportedVersionOf(observation.resolved) ?? 0)
    requireVersion(resolvedVersion, `the state lacks a resolved command of version ${resolvedVersion}`)

    // It also includes every command whose optimistic update has ended. Otherwise the post would disappear
    // for a moment.
    for (const post of listPostsWithEndedUpdate(observation)) {
      const version = reportedVersionOf(post)
      requireVersion(version ?? 0, `post ${post.id} flickers: its update has ended before version ${version}`)
    }
  }
}

/** Says what is wrong with the result that a page has got for a command, if it disagrees with the journal. */
const findWrongResult = ({ states, versions }: History, { id, result, to }: Post): string | undefined => {
  if (result === undefined) return "has not ended"
  const appliedVersion = versions.get(id)
  const wasApplied = appliedVersion !== undefined
  switch (result._tag) {
    case "Posted":
      return result.version === appliedVersion ? undefined : `has made version ${appliedVersion}`
    case "Refused": {
      if (wasApplied) return "was applied"
      const hadClosedRoom = to.some((room) => states[result.version]?.activeFlags.has(flags.closed(room)))
      return hadClosedRoom ? undefined : "had no closed room"
    }
    case "ApiError":
      if (wasApplied && result.outcome === "none") return "was applied"
      // No outage lasts as long as a page retries, so only a ban (403) may make it give up a command.
      return result.status === 403 ? undefined : "should have been retried"
    // `Page.ts` records whatever a command has failed with, even if its type does not allow that.
    default:
      return "has ended with a defect or an unknown error"
  }
}

/**
 * Checks that the commands of a page have run in the order of their calls, and that each has got the right
 * result. Throws at the first violation. Commands that were pending when the page was closed are left out.
 */
export const checkResults = (history: History, { name, posts }: Page): void => {
  let previousVersion = 0
  for (const post of posts.filter(({ isAbandoned }) => isAbandoned !== true)) {
    // A refused post is not in the journal, but its error has a version. If a command has neither, its order
    // cannot be checked.
    const version = history.versions.get(post.id) ?? reportedVersionOf(post) ?? previousVersion
    const problem =
      version < previousVersion ? "has run before an earlier command" : findWrongResult(history, post)
    if (problem !== undefined) throw new Error(`${name}: ${JSON.stringify(post)} ${problem}`)
    previousVersion = version
  }
}

/**
 * Optimistic updates are at the end of a list. A post among this many last entries counts as next to them.
 */
const nearEndCount = 8

/** Counts the situations that the page has been in. It checks nothing. */
export const countSituations = ({ observations, posts }: Page, coverage: Coverage): void => {
  const ownIds = new Set(posts.map(({ id }) => id))
  for (const [at, observation] of observations.entries()) {
    const previous = observations[at - 1]
    if (listCommittedAnswers(observation).length > 1) coverage.count("a state of several queries")
    for (const [query, shown] of observation.shown) {
      const before = previous?.shown.get(query)
      if (shown === before) continue
      if (shown === "denied") coverage.count("a shown denial")
      if (shown === "closed") coverage.count("a shown declared error")
      if (shown === "exception") coverage.count("a shown exception")

      if (!isPostList(shown)) continue
      if (before === "denied") coverage.count("a denial that ends")
      const hasUpdate = shown.some(isOptimisticUpdate)
      if (hasUpdate) coverage.count("a shown optimistic update")

      if (!isPostList(before)) continue
      const isNew = (id: number) => isRealPost(id) && !before.includes(id)
      if (hasUpdate && shown.slice(-nearEndCount).some((id) => isNew(id) && !ownIds.has(id)))
        coverage.count("a post of another page beside an optimistic update")

      if (query !== "feed") continue
      if (before.some((id) => isRealPost(id) && !shown.includes(id)))
        coverage.count("a row that leaves a list")
      if (shown.some((id) => isNew(id) && rankOf(id) < previous!.feedReach))
        coverage.count("a row that is inserted into a list")
    }
  }
  for (const { result } of posts) {
    if (result?._tag === "Posted") coverage.count("a successful command")
    else if (result?._tag === "Refused") coverage.count("a command with a declared error")
    else if (result?.outcome === "none") coverage.count("a command without effect")
  }
}
