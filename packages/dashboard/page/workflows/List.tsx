/**
 * The view of all workflows: a headline that says how many have failed, the filters, one page of the list,
 * and the panels of `Aside.tsx`. It renders what `data.ts` has read.
 *
 * The filter is kept in the URL (see `route.ts`), so the controls here change it by navigating. An empty
 * field of the filter matches any workflow. Changing a field also clears `cursor`, which leads to the first
 * page.
 */
import type { Count, State, Summary } from "@effect-raft/workflows/RaftWorkflows"
import { formatCount, inShortTime } from "../format.ts"
import * as state from "../state.ts"
import { Runners, Storage } from "./Aside.tsx"
import * as data from "./data.ts"
import { Badge, takeFocus } from "./parts.tsx"
import { ages, type Filter, hrefOfList, hrefOfOne } from "./route.ts"
import { inDate, inDuration } from "./texts.ts"

export const List = ({ filter }: { readonly filter: Filter }) => {
  const { value: overview } = data.overview
  const counts = overview?.counts ?? []
  return (
    <>
      <div class="verdict">
        <h1 ref={takeFocus} tabIndex={-1}>
          {overview === undefined ? "Workflows" : headline(counts)}
        </h1>
      </div>
      <div class="workflows">
        <section aria-label="Workflows">
          <StateLinks counts={counts} filter={filter} />
          <FilterBar counts={counts} filter={filter} />
          <PagedRows filter={filter} />
        </section>
        {overview !== undefined && (
          <div>
            <Storage usage={overview.usage} />
            <Runners runners={overview.runners} />
          </div>
        )}
      </div>
    </>
  )
}

const headline = (counts: ReadonlyArray<Count>): string => {
  if (counts.length === 0) return "No workflows are stored."
  const failed = countInState(counts, "failed")
  if (failed === 0) return "No workflow has failed."
  return failed === 1 ? "One workflow has failed." : `${formatCount(failed)} workflows have failed.`
}

/** The value of `filter.state` that matches all workflows. */
const anyState = ""

const stateChoices = [anyState, "running", "suspended", "completed", "failed", "interrupted"] as const

const countInState = (counts: ReadonlyArray<Count>, wanted: State | typeof anyState): number =>
  counts
    .filter(({ state }) => wanted === anyState || state === wanted)
    .reduce((sum, { count }) => sum + count, 0)

interface FilterProps {
  /** The number of stored workflows for each name and state, regardless of the filter. */
  readonly counts: ReadonlyArray<Count>
  readonly filter: Filter
}

/**
 * A link for each state, with its number of workflows. The numbers respect the filter's name, but not its
 * age, because the server does not count by age.
 */
const StateLinks = ({ counts, filter }: FilterProps) => {
  const matchingCounts = counts.filter(({ name }) => filter.name === "" || name === filter.name)
  return (
    <nav class="states" aria-label="States">
      {stateChoices.map((choice) => {
        const count = countInState(matchingCounts, choice)
        return (
          <a
            key={choice}
            href={hrefOfList({ ...filter, state: choice, cursor: "" })}
            aria-current={filter.state === choice ? "true" : undefined}
          >
            <b class={choice === "failed" && count > 0 ? "bad" : ""}>{formatCount(count)}</b>{" "}
            {choice === anyState ? <span>All</span> : <Badge state={choice} />}
          </a>
        )
      })}
    </nav>
  )
}

/** The menus that filter by name and by age, and a field that opens a workflow by its execution id. */
const FilterBar = ({ counts, filter }: FilterProps) => {
  // Include the name from the URL, so that the menu can show it even if no stored workflow has that name.
  const names = new Set([...counts.map(({ name }) => name), filter.name].filter((name) => name !== ""))
  const setFilter = (field: keyof Filter, value: string): void =>
    location.assign(hrefOfList({ ...filter, [field]: value, cursor: "" }))
  return (
    <div class="filters">
      <select
        aria-label="Name"
        value={filter.name}
        onChange={({ currentTarget }) => setFilter("name", currentTarget.value)}
      >
        <option value="">Any name</option>
        {Array.from(names, (name) => (
          <option key={name} value={name}>
            {name}
          </option>
        ))}
      </select>
      <select
        aria-label="Started"
        value={filter.age}
        onChange={({ currentTarget }) => setFilter("age", currentTarget.value)}
      >
        <option value="">Any time</option>
        {Array.from(ages, ([age, { label }]) => (
          <option key={age} value={age}>
            {label}
          </option>
        ))}
      </select>
      <form
        role="search"
        onSubmit={(event) => {
          event.preventDefault()
          const id = event.currentTarget.querySelector("input")!.value.trim()
          if (id !== "") location.assign(hrefOfOne(id))
        }}
      >
        <input
          type="search"
          autocomplete="off"
          spellcheck={false}
          placeholder="Execution id"
          aria-label="Execution id"
        />
        <button>Find</button>
      </form>
    </div>
  )
}

/** One page of workflows, newest first, with buttons that lead to the first page and to the next one. */
const PagedRows = ({ filter }: { readonly filter: Filter }) => {
  const { value: page } = data.page
  const isLoading = page === undefined && data.problem.value === ""
  const isFirstPage = filter.cursor === ""
  const isLastPage = page?.next === null
  // This is `null` on the last page, and also as long as the page has not been read.
  const nextCursor = page?.next ?? null
  const goToPage = (cursor: string): void => location.assign(hrefOfList({ ...filter, cursor }))
  return (
    <>
      <ol class="runs" aria-busy={isLoading}>
        {page?.workflows.map((workflow) => (
          <Row key={workflow.id} workflow={workflow} />
        ))}
      </ol>
      {page?.workflows.length === 0 && <p class="soft none">No workflows match.</p>}
      {(!isFirstPage || nextCursor !== null) && (
        <div class="answers">
          <button disabled={isFirstPage} onClick={() => goToPage("")}>
            Newest
          </button>
          {/* The button stays enabled while a page loads. Otherwise each press would cost it the focus. */}
          <button disabled={isLastPage} onClick={() => nextCursor !== null && goToPage(`${nextCursor}`)}>
            Older
          </button>
        </div>
      )}
    </>
  )
}

/** A link to one workflow. If the workflow has failed, the row shows its error in place of its id. */
const Row = ({ workflow }: { readonly workflow: Summary }) => {
  const { endedMillis, error, id, name, startedMillis } = workflow
  return (
    <li>
      <a href={hrefOfOne(id)}>
        <b>{name}</b>
        <Badge state={workflow.state} />
        <span class={error === null ? "what soft" : "what"}>{error ?? id}</span>
        <span class="took soft">
          {endedMillis !== null && `took ${inDuration(endedMillis - startedMillis)}`}
        </span>
        <span class="age soft" title={inDate(startedMillis)}>
          {`${inShortTime(state.ageOf(startedMillis))} ago`}
        </span>
      </a>
    </li>
  )
}
