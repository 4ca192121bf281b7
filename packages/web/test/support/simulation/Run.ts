/**
 * One simulated run: pages and an operator act during faults, then the faults end, and all pages must catch
 * up.
 */
import * as Caller from "@effect-raft/core/Caller"
import { makeRng, type Rng } from "@effect-raft/testing/internal/Rng"
import { Effect, Fiber, Logger, Random, Schedule } from "effect"
import * as TestStopwatch from "../../../../../tests/support/TestStopwatch.ts"
import { makeUuid } from "../../../src/internal/page/Commands.ts"
import type { Coverage } from "./Coverage.ts"
import * as Faults from "./Faults.ts"
import * as Model from "./Model.ts"
import * as Page from "./Page.ts"
import * as Rooms from "./Rooms.ts"
import * as Servers from "./Servers.ts"
import * as VirtualBrowser from "./VirtualBrowser.ts"

/** Longer than the backoff of a query after an exception, and shorter than a page retries a command. */
const within = "90 seconds"

const users = ["ann", "bob", "cy"]
const queries: ReadonlyArray<Page.Query> = [...Rooms.rooms, "feed", "version"]

/** The servers of each page. The first two pages send commands without a pause. */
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

/** Repeats an effect until `stop`, which waits for the last repetition. */
const startLoop = Effect.fnUntraced(function* <E>(effects: ReadonlyArray<Effect.Effect<unknown, E>>) {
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

const after = <A, E>(rng: Rng, maxMillis: number, effect: Effect.Effect<A, E>) =>
  Effect.suspend(() => Effect.delay(effect, rng.within([0, maxMillis])))

const drawFlag = (rng: Rng) => {
  const room = rng.oneOf(Rooms.rooms)
  if (rng.happens(0.6)) return Rooms.flags.banned(room, rng.oneOf(users))
  return rng.happens(0.8) ? Rooms.flags.closed(room) : Rooms.flags.broken(room)
}

const simulate = Effect.fnUntraced(function* (
  kind: Rooms.Kind,
  seed: string,
  coverage: Coverage,
  spend: (millis: number) => void
) {
  const rng = makeRng(seed)
  yield* TestStopwatch.install
  yield* VirtualBrowser.install(rng)
  // A slow query ends the time slice of its set, so that commands are applied between the queries of a page.
  const machine = Rooms.make(kind, () => rng.happens(0.03) && spend(6))
  const servers = yield* Servers.make(machine, seed, rng, coverage)
  const { cluster } = servers
  const readTerm = () => cluster.state(Servers.nodeIds[0]!).currentTerm
  const firstTerm = readTerm()

  let lastId = 0
  const nextId = () => ++lastId
  // Each user has several tabs.
  const pages = yield* Effect.forEach(serversOfPages, (names, at) =>
    Page.open({ name: `page ${at}`, user: users[at % users.length]!, servers: names, nextId, rng, coverage })
  )
  const [busyPages, otherPages] = [pages.slice(0, 2), pages.slice(2)]
  for (const page of pages)
    for (const query of queries) if (busyPages.includes(page) || rng.happens(0.6)) page.toggle(query)

  const retry = Effect.retry({ schedule: Schedule.spaced(100), times: 100 })
  const setFlag = (flag: string, isSet: boolean) =>
    Effect.suspend(() => retry(cluster.client.SetFlag({ flag, isSet }, { idempotencyKey: makeUuid() })))
  const flagForAWhile = (flag: string) =>
    Effect.andThen(setFlag(flag, true), after(rng, 600, setFlag(flag, false)))
  const hideShownPost = Effect.suspend(() => {
    const shown = rng.oneOf(pages).read().get("feed")
    const isEmpty = typeof shown !== "object" || shown.length === 0
    return isEmpty ? Effect.void : flagForAWhile(Rooms.flags.hidden(rng.oneOf(shown)))
  })
  const browse = (page: Page.Page, among: ReadonlyArray<Page.Query>) =>
    after(
      rng,
      1200,
      Effect.sync(() => page.toggle(rng.oneOf(among)))
    )

  const closedPages: Array<Page.Page> = []
  const visitAndReload = Effect.gen(function* () {
    const name = `reloaded page ${closedPages.length}`
    const names = rng.oneOf(serversOfPages)
    const page = yield* Page.open({ name, user: users[0]!, servers: names, nextId, rng, coverage })
    closedPages.push(page)
    page.toggle(rng.oneOf(Rooms.rooms))
    yield* Effect.timeoutOption(Effect.forever(page.post), rng.within([200, 1500]))
  }).pipe(Effect.scoped)

  /** An attempt that was delayed somewhere arrives after its command has run. */
  const sendLateCopy = Effect.suspend(() => {
    const { posts, user } = rng.oneOf([...pages, ...closedPages])
    const posted = posts.filter(({ result }) => result?._tag === "Posted").slice(-4)
    if (posted.length === 0) return Effect.void
    const { id, to } = rng.oneOf(posted)
    return cluster.client.Post({ id, to }, { idempotencyKey: servers.keys.get(id)! }).pipe(
      Effect.provideService(Caller.Current, Caller.web(user)),
      Effect.match({
        onSuccess: () => coverage.count("a late copy of the latest command of a slot"),
        onFailure: (error) => {
          if (error._tag === "RaftError" && error.reason._tag === "InvalidInput")
            coverage.count("a late copy of an earlier command of a slot")
        }
      })
    )
  })

  const operator = yield* startLoop([
    after(
      rng,
      200,
      Effect.suspend(() => flagForAWhile(drawFlag(rng)))
    ),
    after(rng, 600, hideShownPost)
  ])
  // With two loops, one command of a busy page always follows the other.
  const busy = yield* startLoop(busyPages.flatMap(({ post }) => [post, post]))
  const active = yield* startLoop([
    ...busyPages.map((page) => browse(page, Rooms.rooms)),
    ...otherPages.flatMap((page) => [
      browse(page, queries),
      after(
        rng,
        2500,
        Effect.suspend(() => (rng.happens(0.3) ? page.burst : page.post))
      )
    ]),
    ...pages.map((page) => after(rng, 4000, Effect.sync(page.loadMore))),
    after(rng, 3000, visitAndReload),
    after(rng, 600, sendLateCopy)
  ])

  const settle = Effect.gen(function* () {
    yield* cluster.drive(operator.stop, { within })
    const version = yield* setFlag("the faults have ended", true)
    const seeOthers = () => busyPages.every((page) => (page.read().get("version") as number) >= version)
    yield* cluster.until("pages that send commands without a pause see a change of others", seeOthers, {
      within
    })
    yield* cluster.drive(Effect.all([busy.stop, active.stop], { concurrency: 2 }), { within })
    const history = Model.replay(yield* retry(cluster.client.Journal()))
    const converge = () => pages.every((page) => page.isIdle() && Model.showsLatest(history, page))
    yield* cluster.until("all pages show the latest state", converge, { within })
  })
  yield* Faults.run(servers, rng, coverage)
  // A wrong state says more about a bug than the wait that follows from it.
  const settled = yield* Effect.exit(settle)
  const history = Model.replay(yield* retry(cluster.client.Journal()))
  for (const page of [...pages, ...closedPages]) Model.checkStates(history, page)
  yield* settled
  for (const page of [...pages, ...closedPages]) Model.checkResults(history, page)

  for (const page of pages) Model.countSituations(page, coverage)
  if (readTerm() > firstTerm) coverage.count("a new leader")
  return pages.map(({ observations }) => observations)
})

/** Returns all that the pages have shown. Rejects if a check fails. */
export const run = (kind: Rooms.Kind, seed: number, coverage: Coverage) =>
  VirtualBrowser.run(`${seed}`, (spend) =>
    simulate(kind, `${kind} ${seed}`, coverage, spend).pipe(
      Effect.scoped,
      Random.withSeed(seed),
      Effect.provideService(Logger.CurrentLoggers, new Set())
    )
  )
