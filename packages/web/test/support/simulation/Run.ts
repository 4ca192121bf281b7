/**
 * One run of the simulation of pages. The pages, the web servers and the nodes run their real code. The
 * network, the disks, the clock and the browser are simulated, so a run depends only on its seed and on the
 * kind of state machine.
 *
 * 1. Pages (`Page.ts`) post to rooms and change their live queries. Meanwhile an _operator_ sets and clears
 *    flags, which close rooms, ban users and so on (`Rooms.ts`), and `Faults.ts` disturbs the servers
 *    (`Servers.ts`).
 * 2. The faults end, and all pages must catch up with the latest state.
 * 3. `Model.ts` checks everything that each page has shown, and the result of each command.
 *
 * Two of the pages are _busy_: they always have a command pending. Such a page must still get to see the
 * changes of others.
 */
import * as Caller from "@effect-raft/core/Caller"
import { makeRng, type Rng } from "@effect-raft/testing/internal/Rng"
import { Effect, Fiber, Logger, Random, Schedule } from "effect"
import * as TestStopwatch from "../../../../../tests/support/TestStopwatch.ts"
import { makeUuid } from "../../../src/internal/page/Commands.ts"
import { Coverage } from "./Coverage.ts"
import * as Faults from "./Faults.ts"
import * as Model from "./Model.ts"
import * as Page from "./Page.ts"
import * as Rooms from "./Rooms.ts"
import * as Servers from "./Servers.ts"
import * as VirtualBrowser from "./VirtualBrowser.ts"

/**
 * How long each step of catching up may take, in virtual time. This is longer than a page waits before it
 * retries a query that has thrown (up to a minute), and shorter than it retries a command (two minutes).
 */
const within = "90 seconds"

const users = ["ann", "bob", "cy"]
const queries: ReadonlyArray<Page.Query> = [...Rooms.rooms, "feed", "version"]

/**
 * For each page, its servers in the order in which it tries them: nodes (n), web processes (web), or both.
 */
const serversOfPages = [
  ["web2", "web1"],
  ["n1", "n2", "n3"],
  ["n2", "n3", "n1"],
  ["n3", "n1", "n2"],
  ["web1", "web2"],
  ["web2", "web1"],
  ["web1", "n1", "web2", "n2", "n3"],
  ["n3", "web2", "n2", "web1", "n1"]
]

/** The first pages of `serversOfPages` are the busy ones: one uses web processes, and one uses nodes. */
const busyPageCount = 2

/** The time that a slow query takes. It exceeds the 5 ms of a node's time slice (`TimeSlice.sliceMillis`). */
const slowQueryMillis = 6

/** Repeats each effect in a fiber of its own. `stop` ends the loops, and waits for their last repetitions. */
const startLoops = Effect.fnUntraced(function* <E>(effects: ReadonlyArray<Effect.Effect<unknown, E>>) {
  let isRunning = true
  const fibers = yield* Effect.forEach(effects, (effect) =>
    Effect.forkScoped(Effect.repeat(effect, { while: () => isRunning }))
  )
  const stop = Effect.suspend(() => {
    isRunning = false
    return Fiber.joinAll(fibers)
  })
  return { stop }
})

/**
 * Picks a flag for a random room: mostly a ban, sometimes its closure, and rarely an exception in its query.
 */
const drawFlag = (rng: Rng) => {
  const room = rng.oneOf(Rooms.rooms)
  if (rng.happens(0.6)) return Rooms.flags.banned(room, rng.oneOf(users))
  return rng.happens(0.8) ? Rooms.flags.closed(room) : Rooms.flags.broken(room)
}

/** `spend` advances the clock from within synchronous code. */
const simulate = Effect.fnUntraced(function* (
  kind: Rooms.Kind,
  seed: string,
  coverage: Coverage,
  spend: (millis: number) => void
) {
  const rng = makeRng(seed)
  /** Runs an effect after a delay of up to `maxMillis`, which is drawn anew each time. */
  const afterUpTo = <A, E>(maxMillis: number, effect: Effect.Effect<A, E>) =>
    Effect.suspend(() => Effect.delay(effect, rng.within([0, maxMillis])))

  // Start the servers. SQL statements must take no real time, or the run would depend on the host's speed.
  yield* TestStopwatch.install
  yield* VirtualBrowser.install(rng)
  // After a slow query, a node yields before it runs the page's other queries. Commands can then be applied
  // in between, and the page must still get answers from a single state.
  const machine = Rooms.make(kind, () => {
    if (rng.happens(0.03)) spend(slowQueryMillis)
  })
  const servers = yield* Servers.make(machine, seed, rng, coverage)
  const { cluster } = servers
  const readTerm = () => cluster.state(Servers.nodeIds[0]!).currentTerm
  const firstTerm = readTerm()

  // Open the pages. The busy ones mount all queries, and the others a random selection.
  let lastId = 0
  const nextId = () => ++lastId
  // There are more pages than users, so each user has several tabs.
  const pages = yield* Effect.forEach(serversOfPages, (names, at) =>
    Page.open({ name: `page ${at}`, user: users[at % users.length]!, servers: names, nextId, rng, coverage })
  )
  const busyPages = pages.slice(0, busyPageCount)
  const otherPages = pages.slice(busyPageCount)
  for (const page of pages)
    for (const query of queries) if (busyPages.includes(page) || rng.happens(0.6)) page.toggle(query)

  // The actions of the operator, who calls the cluster directly.
  const retry = Effect.retry({ schedule: Schedule.spaced(100), times: 100 })
  const setFlag = (flag: string, isSet: boolean) =>
    Effect.suspend(() => retry(cluster.client.SetFlag({ flag, isSet }, { idempotencyKey: makeUuid() })))
  const flagForAWhile = (flag: string) =>
    Effect.andThen(setFlag(flag, true), afterUpTo(600, setFlag(flag, false)))
  const setRandomFlag = Effect.suspend(() => flagForAWhile(drawFlag(rng)))
  const hideShownPost = Effect.suspend(() => {
    const shown = rng.oneOf(pages).read().get("feed")
    if (!Page.isPostList(shown) || shown.length === 0) return Effect.void
    return flagForAWhile(Rooms.flags.hidden(rng.oneOf(shown)))
  })

  // The actions of the users.
  const toggleRandomQuery = (page: Page.Page, among: ReadonlyArray<Page.Query>) =>
    Effect.sync(() => page.toggle(rng.oneOf(among)))
  const postOnceOrBurst = (page: Page.Page) =>
    Effect.suspend(() => (rng.happens(0.3) ? page.burst : page.post))

  /** The pages of `visitAndReload`. They are checked like the others, but need not catch up. */
  const closedPages: Array<Page.Page> = []
  /**
   * Opens a page, posts without a pause, and closes the page while a command is pending, as a reload does.
   */
  const visitAndReload = Effect.gen(function* () {
    const name = `reloaded page ${closedPages.length}`
    const names = rng.oneOf(serversOfPages)
    const page = yield* Page.open({ name, user: users[0]!, servers: names, nextId, rng, coverage })
    closedPages.push(page)
    page.toggle(rng.oneOf(Rooms.rooms))
    yield* Effect.timeoutOption(Effect.forever(page.post), rng.within([200, 1500]))
  }).pipe(Effect.scoped)

  /**
   * Sends one of a page's last successful commands again with its idempotency key, like an attempt that was
   * delayed somewhere. A page reuses a key's _slot_ for one command after another, and the cluster remembers
   * only the latest. So the duplicate either gets the recorded reply or is refused. If it were applied again,
   * `Model.replay` would throw.
   */
  const sendLateDuplicate = Effect.suspend(() => {
    const { posts, user } = rng.oneOf([...pages, ...closedPages])
    const posted = posts.filter(({ result }) => result?._tag === "Posted").slice(-4)
    if (posted.length === 0) return Effect.void
    const { id, to } = rng.oneOf(posted)
    return cluster.client.Post({ id, to }, { idempotencyKey: servers.keysByPostId.get(id)! }).pipe(
      Effect.provideService(Caller.Current, Caller.web(user)),
      Effect.match({
        onSuccess: () => coverage.count("a late duplicate of the latest command of a slot"),
        onFailure: (error) => {
          if (error._tag === "RaftError" && error.reason._tag === "InvalidInput")
            coverage.count("a late duplicate of an earlier command of a slot")
        }
      })
    )
  })

  // Start the load, which continues until `catchUp` stops it.
  const operator = yield* startLoops([afterUpTo(200, setRandomFlag), afterUpTo(600, hideShownPost)])
  // A busy page has two loops, so that one command is still pending when the other resolves.
  const busyPosting = yield* startLoops(busyPages.flatMap(({ post }) => [post, post]))
  const otherActions = yield* startLoops([
    // Busy pages toggle only rooms, because `catchUp` needs their query "version".
    ...busyPages.map((page) => afterUpTo(1200, toggleRandomQuery(page, Rooms.rooms))),
    ...otherPages.flatMap((page) => [
      afterUpTo(1200, toggleRandomQuery(page, queries)),
      afterUpTo(2500, postOnceOrBurst(page))
    ]),
    ...pages.map((page) => afterUpTo(4000, Effect.sync(page.loadMore))),
    afterUpTo(3000, visitAndReload),
    afterUpTo(600, sendLateDuplicate)
  ])

  const readHistory = Effect.suspend(() => Effect.map(retry(cluster.client.Journal()), Model.replay))

  /**
   * Waits until all pages show the latest state. Each check reads the history anew, because the pending
   * command of a closed page may still be applied after all actions have stopped.
   */
  const awaitConvergence = Effect.repeat(readHistory, {
    schedule: Schedule.spaced("500 millis"),
    until: (history) => pages.every((page) => page.isIdle() && Model.showsLatest(history, page))
  }).pipe(
    Effect.timeoutOrElse({
      duration: within,
      orElse: () => Effect.fail(new Error(`The pages don't show the latest state after ${within}`))
    })
  )

  /** Stops the load, and fails unless the pages catch up in time. */
  const catchUp = Effect.gen(function* () {
    // While the busy pages are still posting, they must see a change by the operator. This flag has no effect
    // except for making a new version.
    yield* cluster.drive(operator.stop, { within })
    const version = yield* setFlag("the faults have ended", true)
    const busyPagesSeeIt = () => busyPages.every((page) => (page.read().get("version") as number) >= version)
    yield* cluster.until("pages that send commands without a pause see a change of others", busyPagesSeeIt, {
      within
    })

    // Once all actions have stopped, every page must show the final state.
    yield* cluster.drive(Effect.all([busyPosting.stop, otherActions.stop], { concurrency: 2 }), { within })
    yield* awaitConvergence
  })

  yield* Faults.run(servers, rng, coverage)
  const catchUpExit = yield* Effect.exit(catchUp)

  // Check the run. A failure to catch up is reported only after the states have been checked: if a wrong
  // state has caused it, that state says more about the bug than a timeout does.
  const history = yield* readHistory
  for (const page of [...pages, ...closedPages]) Model.checkStates(history, page)
  yield* catchUpExit
  for (const page of [...pages, ...closedPages]) Model.checkResults(history, page)

  for (const page of pages) Model.countSituations(page, coverage)
  if (readTerm() > firstTerm) coverage.count("a new leader")
  return pages.map(({ observations }) => observations)
})

/**
 * Runs the simulation without logging, and rejects if a check fails. The result includes the observations of
 * the pages that stay open, so that a test can compare two runs.
 */
const run = async (kind: Rooms.Kind, seed: number) => {
  const coverage = new Coverage()
  const observations = await VirtualBrowser.run(`${seed}`, (spend) =>
    simulate(kind, `${kind} ${seed}`, coverage, spend).pipe(
      Effect.scoped,
      Random.withSeed(seed),
      Effect.provideService(Logger.CurrentLoggers, new Set())
    )
  )
  return { failure: undefined, reached: coverage.counts, observations }
}

export const runInMemory = (seed: number) => run("in memory", seed)
export const runInSql = (seed: number) => run("in SQL", seed)
