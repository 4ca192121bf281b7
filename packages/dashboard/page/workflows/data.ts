/**
 * The state behind the dashboard's views of workflows, as signals: which view the URL selects, and what the
 * node has returned for it. {@link act} sends the user's changes.
 *
 * The page polls, and reads only what the current view shows. If a read fails, the data from before stays on
 * the page, {@link problem} says why, and the polling continues.
 */
import type { Details, Page } from "@effect-raft/workflows/RaftWorkflows"
import type { Overview } from "@effect-raft/workflows/internal/http/Api"
import { batch, computed, effect, type Signal, signal, untracked } from "@preact/signals"
import * as Request from "../request.ts"
import { asSentence } from "../format.ts"
import * as state from "../state.ts"
import * as Route from "./route.ts"

/** The fragment of the URL, which {@link start} keeps up to date. */
const hash = signal(location.hash)
/** The current view. Unless the server has said that it serves workflows, this is the view of the cluster. */
export const route = computed((): Route.Route =>
  state.hello.value?.hasWorkflows === true ? Route.parse(hash.value) : { view: "cluster" }
)
/** The filter of the list that was shown last. The view of one workflow leads back to that list. */
export const lastFilter = signal(Route.noFilter)

/** The counts, the runners and the storage, for the list view. It is kept when the view changes. */
export const overview = signal<Overview | undefined>(undefined)
/** The rows of the list view. It is `undefined` from a change of the view or filter until they are read. */
export const page = signal<Page | undefined>(undefined)
/** The workflow in the view of one workflow. It is `undefined` from a change of the view until it is read. */
export const details = signal<Details | undefined>(undefined)
/** Why the last read has failed; empty if it has not. */
export const problem = signal("")

const pageSize = 25

/**
 * The number of the latest call of {@link refresh}. An earlier call discards its answers, which may belong to
 * another view or be out of date.
 */
let latestRefresh = 0
/**
 * The earliest time for the next poll, on the clock of `performance.now()`. Each read sets it to `Infinity`
 * until it has ended, so that polls don't overlap.
 */
let nextPollMillis = 0

/** Starts to follow the URL, and to poll. */
export const start = (): void => {
  addEventListener("hashchange", () => {
    hash.value = location.hash
  })

  // Compare routes by their JSON. `route` becomes a new object whenever the server sends its description of
  // the cluster (`hello`) again, and that must not clear the view.
  const routeJson = computed(() => JSON.stringify(route.value))
  routeJson.subscribe(() => batch(onRouteChanged))

  // Frames, the server's reports on the nodes, serve as the timer for polling. They come at least once a
  // second, and only while the page is visible and the server answers. `untracked` keeps the signals that
  // `refresh` reads from triggering this effect.
  effect(() => {
    if (state.frame.value !== undefined && performance.now() >= nextPollMillis) void untracked(refresh)
  })
}

/** Drops the data of the previous view, and reads that of the new one at once. */
const onRouteChanged = (): void => {
  const { value: current } = route
  if (current.view === "list") lastFilter.value = current.filter
  page.value = undefined
  details.value = undefined
  problem.value = ""
  void refresh()
}

/** Reads what the current view shows, and sets the time of the next poll. */
const refresh = async (): Promise<void> => {
  const { value: current } = route
  // Count this call even if it has nothing to read, so that the answers for the previous view are discarded.
  latestRefresh += 1
  const thisRefresh = latestRefresh
  const isSuperseded = () => thisRefresh !== latestRefresh
  if (current.view === "cluster") return

  const startedMillis = performance.now()
  nextPollMillis = Infinity
  const problems: Array<string> = []
  const readInto = async <A>(target: Signal<A | undefined>, path: string, query = {}): Promise<void> => {
    const answer = await Request.get<A>(path, query)
    if (isSuperseded()) return
    if ("result" in answer) target.value = answer.result
    else problems.push(asSentence(answer.problem))
  }
  if (current.view === "one") {
    await readInto(details, pathOf(current.id))
  } else {
    await Promise.all([
      readInto(overview, "/workflow-overview"),
      readInto(page, "/workflows", { ...Route.queryOf(current.filter), limit: `${pageSize}` })
    ])
  }

  if (isSuperseded()) return
  problem.value = problems[0] ?? ""
  nextPollMillis = Request.nextPollMillis(startedMillis)
}

export type Action = "retry" | "interrupt" | "delete"

/**
 * Retries, interrupts or deletes a workflow, with `options` as the body of the request. Returns a sentence
 * that says why the action has failed, or `undefined` if it has succeeded.
 */
export const act = async (id: string, action: Action, options: object): Promise<string | undefined> => {
  const answer = await Request.post(`${pathOf(id)}/${action}`, options)
  // The user may have gone to another view during the request.
  const isStillShown = route.value.view === "one" && route.value.id === id
  if ("result" in answer && action === "delete" && isStillShown) {
    // Replace the URL, so that the back button does not lead to the deleted workflow.
    location.replace(Route.hrefOfList(lastFilter.value))
  } else {
    // Refresh after a failure too, because a request with an unknown outcome may have had its effect.
    await refresh()
  }
  return Request.problemOf(answer)
}

const pathOf = (id: string): string => `/workflows/${encodeURIComponent(id)}`
