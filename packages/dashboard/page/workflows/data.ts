/** What the node has said about the workflows, as signals. Only what the current view shows is read. */
import type { Details, Page } from "@effect-raft/workflows/RaftWorkflows"
import type { Overview } from "@effect-raft/workflows/internal/http/Api"
import { batch, computed, effect, type Signal, signal, untracked } from "@preact/signals"
import * as Request from "../request.ts"
import { asSentence } from "../sentences.ts"
import * as state from "../state.ts"
import * as Route from "./route.ts"

const hash = signal(location.hash)
export const route = computed((): Route.Route =>
  state.hello.value?.hasWorkflows === true ? Route.parse(hash.value) : { view: "cluster" }
)
/** The list to which the page of a workflow leads back. */
export const lastFilter = signal(Route.all)

export const overview = signal<Overview | undefined>(undefined)
export const page = signal<Page | undefined>(undefined)
export const details = signal<Details | undefined>(undefined)
/** Why the last read has failed; empty if it has not. What was read before stays. */
export const problem = signal("")

const pageSize = 25

const pathOf = (id: string): string => `/workflows/${encodeURIComponent(id)}`

/** Counts the reads. Only the answer to the last one is shown. */
let reads = 0
let nextMillis = 0

const refresh = async (): Promise<void> => {
  const { value: current } = route
  const own = ++reads
  if (current.view === "cluster") return
  const startedMillis = performance.now()
  nextMillis = Infinity
  const problems: Array<string> = []
  const read = async <A>(target: Signal<A | undefined>, path: string, query = {}): Promise<void> => {
    const answer = await Request.get<A>(path, query)
    if (own !== reads) return
    if ("result" in answer) target.value = answer.result
    else problems.push(asSentence(answer.problem))
  }
  await (current.view === "one"
    ? read(details, pathOf(current.id))
    : Promise.all([
        read(overview, "/workflow-overview"),
        read(page, "/workflows", { ...Route.queryOf(current.filter), limit: `${pageSize}` })
      ]))
  if (own !== reads) return
  problem.value = problems[0] ?? ""
  nextMillis = Request.nextPollMillis(startedMillis)
}

export type Action = "retry" | "interrupt" | "delete"

/** Returns why it has failed; empty if it has not. */
export const act = async (id: string, action: Action, options: object): Promise<string> => {
  const answer = await Request.write(`${pathOf(id)}/${action}`, options)
  const isShown = route.value.view === "one" && route.value.id === id
  if ("result" in answer && action === "delete" && isShown)
    location.replace(Route.hrefOfList(lastFilter.value))
  else await refresh()
  return "problem" in answer ? asSentence(answer.problem) : ""
}

/** Begins to follow the URL and the workflows. */
export const start = (): void => {
  addEventListener("hashchange", () => {
    hash.value = location.hash
  })
  // Not `route`, which is a new object after each `hello`.
  const key = computed(() => JSON.stringify(route.value))
  key.subscribe(() =>
    batch(() => {
      const { value: current } = route
      if (current.view === "list") lastFilter.value = current.filter
      page.value = undefined
      details.value = undefined
      problem.value = ""
      void refresh()
    })
  )
  // Frames come at least once a second, and only while the page is visible and its server answers.
  effect(() => {
    if (state.frame.value !== undefined && performance.now() >= nextMillis) void untracked(refresh)
  })
}
