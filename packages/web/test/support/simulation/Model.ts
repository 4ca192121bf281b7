/**
 * Checks what a page has shown against the states that have existed. It computes those from the journal, and
 * uses neither the machine's queries nor any index that a server has sent.
 */
import type { Coverage } from "./Coverage.ts"
import type { Observation, Page, Post, Query, Shown } from "./Page.ts"
import { type Change, feedRoom, flags, rankOf, rooms } from "./Rooms.ts"

interface State {
  readonly version: number
  readonly posts: ReadonlyArray<ReadonlyArray<number>>
  readonly set: ReadonlySet<string>
}

export interface History {
  /** By their versions. */
  readonly states: ReadonlyArray<State>
  /** The version that each post has made, by its id. */
  readonly versions: ReadonlyMap<number, number>
}

export const replay = (journal: ReadonlyArray<Change>): History => {
  const states: Array<State> = [{ version: 0, posts: rooms.map(() => []), set: new Set() }]
  const versions = new Map<number, number>()
  for (const change of journal) {
    const [previous, version] = [states.at(-1)!, states.length]
    if (change._tag === "SetFlag") {
      const set = new Set(previous.set)
      if (change.isSet) set.add(change.flag)
      else set.delete(change.flag)
      states.push({ ...previous, version, set })
      continue
    }
    if (versions.has(change.id)) throw new Error(`post ${change.id} was applied twice`)
    versions.set(change.id, version)
    const posts = previous.posts.map((ids, room) => (change.to.includes(room) ? [...ids, change.id] : ids))
    states.push({ ...previous, version, posts })
  }
  return { states, versions }
}

const roomOf = (query: number | "feed") => (query === "feed" ? feedRoom : query)

const answer = ({ posts, set, version }: State, user: string, query: Query, feedReach: number): Shown => {
  if (query === "version") return version
  const room = roomOf(query)
  if (set.has(flags.banned(room, user))) return "denied"
  if (set.has(flags.broken(room))) return "exception"
  if (set.has(flags.closed(room))) return "closed"
  if (query !== "feed") return posts[room]!
  const visible = posts[room]!.filter((id) => rankOf(id) <= feedReach && !set.has(flags.hidden(id)))
  return visible.toSorted((a, b) => rankOf(a) - rankOf(b))
}

const isEqual = (a: Shown, b: Shown) =>
  typeof a === "object" && typeof b === "object"
    ? a.length === b.length && a.every((id, at) => id === b[at])
    : a === b

/** Whether the page shows the latest state, and nothing else. */
export const showsLatest = ({ states }: History, { observations, read, user }: Page): boolean =>
  Array.from(read()).every(([query, shown]) =>
    isEqual(shown, answer(states.at(-1)!, user, query, observations.at(-1)!.feedReach))
  )

/** Without optimistic updates, and without exceptions, which are shown until their backoff ends. */
const listOfState = ({ shown }: Observation) =>
  Array.from(shown)
    .filter(([, each]) => each !== "nothing" && each !== "exception")
    .map(([query, each]) => [query, typeof each === "object" ? each.filter((id) => id > 0) : each] as const)

const listRooms = ({ shown }: Observation) =>
  Array.from(shown).filter(
    (entry): entry is [number | "feed", ReadonlyArray<number>] => typeof entry[1] === "object"
  )

/** The version at which a command has run, if its page was told so. */
const versionOf = ({ result }: Post) => (result?._tag === "ApiError" ? undefined : result?.version)

const findWrongResult = ({ states, versions }: History, { id, result, to }: Post): string | undefined => {
  const version = versions.get(id)
  if (result === undefined) return "has not ended"
  if (result._tag === "Posted") return result.version === version ? undefined : `has made version ${version}`
  if (version !== undefined && (result._tag === "Refused" || result.outcome === "none")) return "was applied"
  // No outage lasts as long as a page retries.
  if (result._tag === "ApiError") return result.status === 403 ? undefined : "should have been retried"
  return to.some((room) => states[result.version]?.set.has(flags.closed(room)))
    ? undefined
    : "had no closed room"
}

/** An optimistic update is shown only while its command is pending, and never beside its post. */
const findWrongUpdate = (observation: Observation): string | undefined => {
  for (const [, ids] of listRooms(observation))
    for (const id of ids.filter((each) => each < 0)) {
      if (ids.includes(-id) || ids.indexOf(id) !== ids.lastIndexOf(id)) return `post ${-id} is shown twice`
      if (!observation.pending.some((post) => post.id === -id))
        return `the update of post ${-id} outlasts its command`
    }
  return undefined
}

const listWithoutUpdate = (observation: Observation) =>
  observation.pending.filter(
    ({ id, isOptimistic, to }) =>
      isOptimistic &&
      listRooms(observation).some(([room, ids]) => to.includes(roomOf(room)) && !ids.includes(-id))
  )

const describe = ({ millis, shown }: Observation) =>
  Array.from(shown, ([query, each]) => {
    const text =
      typeof each === "object" ? `${each.length} posts, ending in ${each.slice(-6).join(" ")}` : each
    return `\n  ${query}: ${text}`
  }).join("") + `\n  at ${millis} ms`

/** Throws at the first violation. */
export const checkStates = (history: History, { name, observations, user }: Page): void => {
  /**
   * Several states can look alike. The earliest one that fits leaves the most room for the following
   * observations.
   */
  let shownVersion = 0
  let resolvedVersion = 0

  for (const observation of observations) {
    const fail = (problem: string) => new Error(`${name}: ${problem}${describe(observation)}`)
    const wrongUpdate = findWrongUpdate(observation)
    if (wrongUpdate !== undefined) throw fail(wrongUpdate)
    if (observation.isFeedBlank) throw fail("the feed has lost its rows, and is loading again")

    const shown = listOfState(observation)
    const findFrom = (first: number) => {
      for (let version = first; version < history.states.length; version++)
        if (
          shown.every(([query, each]) =>
            isEqual(each, answer(history.states[version]!, user, query, observation.feedReach))
          )
        )
          return version
      return undefined
    }
    const advanceTo = (first: number, problem: string) => {
      const found = findFrom(Math.max(first, shownVersion))
      if (found === undefined)
        throw fail(
          findFrom(0) === undefined ? "this state has never existed" : `${problem}; it shows ${findFrom(0)}`
        )
      shownVersion = found
    }

    advanceTo(0, `the state has gone back from version ${shownVersion}`)
    if (observation.resolved)
      resolvedVersion = Math.max(resolvedVersion, versionOf(observation.resolved) ?? 0)
    advanceTo(resolvedVersion, `the state lacks a resolved command of version ${resolvedVersion}`)
    for (const post of listWithoutUpdate(observation))
      advanceTo(
        versionOf(post) ?? 0,
        `post ${post.id} flickers: its update has ended before version ${versionOf(post)}`
      )
  }
}

export const checkResults = (history: History, { name, posts }: Page): void => {
  let previousVersion = 0
  for (const post of posts.filter(({ isAbandoned }) => isAbandoned !== true)) {
    const version = history.versions.get(post.id) ?? versionOf(post) ?? previousVersion
    const problem =
      version < previousVersion ? "has run before an earlier command" : findWrongResult(history, post)
    if (problem !== undefined) throw new Error(`${name}: ${JSON.stringify(post)} ${problem}`)
    previousVersion = version
  }
}

export const countSituations = ({ observations, posts }: Page, coverage: Coverage): void => {
  const own = new Set(posts.map(({ id }) => id))
  for (const [at, observation] of observations.entries()) {
    if (listOfState(observation).length > 1) coverage.count("a state of several queries")
    for (const [query, shown] of observation.shown) {
      const before = observations[at - 1]?.shown.get(query)
      if (shown === before) continue
      if (shown === "denied") coverage.count("a shown denial")
      if (shown === "closed") coverage.count("a shown declared error")
      if (shown === "exception") coverage.count("a shown exception")
      if (typeof shown !== "object") continue
      if (before === "denied") coverage.count("a denial that ends")
      if (query === "feed" && typeof before === "object") {
        if (before.some((id) => id > 0 && !shown.includes(id))) coverage.count("a row that leaves a list")
        if (
          shown.some((id) => id > 0 && !before.includes(id) && rankOf(id) < observations[at - 1]!.feedReach)
        )
          coverage.count("a row that is inserted into a list")
      }
      if (!shown.some((id) => id < 0)) continue
      coverage.count("a shown optimistic update")
      if (
        typeof before === "object" &&
        shown.slice(-8).some((id) => id > 0 && !own.has(id) && !before.includes(id))
      )
        coverage.count("a post of another page beside an optimistic update")
    }
  }
  for (const { result } of posts) {
    if (result?._tag === "Posted") coverage.count("a successful command")
    else if (result?._tag === "Refused") coverage.count("a command with a declared error")
    else if (result?.outcome === "none") coverage.count("a command without effect")
  }
}
