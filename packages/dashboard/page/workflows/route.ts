/**
 * Converts between the dashboard's views and their URLs. The view is kept in the fragment of the URL, so that
 * it can be bookmarked and the back button works:
 *
 * - `#workflows?state=failed&age=1h` is the list of workflows, with an optional {@link Filter}.
 * - `#workflows?id=…` is one workflow.
 * - Any other fragment is the view of the cluster.
 */

/**
 * Which workflows the list shows. The fields are strings from the URL, and are not validated here. An empty
 * field does not restrict the list.
 */
export interface Filter {
  /** The name of a workflow's definition. */
  readonly name: string
  readonly state: string
  /** A key of {@link ages}. Any other value is ignored. */
  readonly age: string
  /** Where the page of the list begins: the server's `next` value from the previous page. */
  readonly cursor: string
}

export type Route =
  | { readonly view: "cluster" }
  | { readonly view: "list"; readonly filter: Filter }
  | { readonly view: "one"; readonly id: string }

export const noFilter: Filter = { name: "", state: "", age: "", cursor: "" }

const minute = 60_000
const hour = 60 * minute

/**
 * The choices for when a workflow has started, by their value in the URL. Each has its label in the menu, and
 * its parameter for `GET /workflows`.
 */
export const ages = new Map([
  ["5m", { label: "Last 5 minutes", query: { newerThanMillis: `${5 * minute}` } }],
  ["1h", { label: "Last hour", query: { newerThanMillis: `${hour}` } }],
  ["1d", { label: "Last day", query: { newerThanMillis: `${24 * hour}` } }],
  ["over-5m", { label: "Over 5 minutes ago", query: { olderThanMillis: `${5 * minute}` } }],
  ["over-1h", { label: "Over an hour ago", query: { olderThanMillis: `${hour}` } }],
  ["over-1d", { label: "Over a day ago", query: { olderThanMillis: `${24 * hour}` } }]
])

const withoutEmpty = (fields: Readonly<Record<string, string>>): Record<string, string> =>
  Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== ""))

/** The query parameters of `GET /workflows` that apply a filter. */
export const queryOf = ({ age, ...rest }: Filter): Record<string, string> => ({
  ...withoutEmpty(rest),
  ...ages.get(age)?.query
})

const hrefWith = (fields: Readonly<Record<string, string>>): string => {
  const query = new URLSearchParams(withoutEmpty(fields)).toString()
  return query === "" ? "#workflows" : `#workflows?${query}`
}

export const hrefOfList = (filter: Filter): string => hrefWith({ ...filter })

export const hrefOfOne = (id: string): string => hrefWith({ id })

/** The view that a fragment stands for. `hash` includes the "#", as in `location.hash`. */
export const parse = (hash: string): Route => {
  if (!/^#workflows(\?|$)/.test(hash)) return { view: "cluster" }
  const fields = new URLSearchParams(hash.slice("#workflows".length))
  const get = (name: string) => fields.get(name) ?? ""
  const id = get("id")
  if (id !== "") return { view: "one", id }
  const filter = { name: get("name"), state: get("state"), age: get("age"), cursor: get("cursor") }
  return { view: "list", filter }
}
