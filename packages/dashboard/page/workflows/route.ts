/**
 * Which view is shown. It is in the fragment of the URL, so that it can be bookmarked and the back button
 * works.
 */

/** Texts, as in the URL; empty for any. */
export interface Filter {
  readonly name: string
  readonly state: string
  /** A key of {@link ages}. */
  readonly age: string
  readonly cursor: string
}

export type Route =
  | { readonly view: "cluster" }
  | { readonly view: "list"; readonly filter: Filter }
  | { readonly view: "one"; readonly id: string }

export const all: Filter = { name: "", state: "", age: "", cursor: "" }

const hour = 3_600_000

export const ages = new Map([
  ["5m", { label: "Last 5 minutes", query: { newerThanMillis: `${hour / 12}` } }],
  ["1h", { label: "Last hour", query: { newerThanMillis: `${hour}` } }],
  ["1d", { label: "Last day", query: { newerThanMillis: `${24 * hour}` } }],
  ["over-5m", { label: "Over 5 minutes ago", query: { olderThanMillis: `${hour / 12}` } }],
  ["over-1h", { label: "Over an hour ago", query: { olderThanMillis: `${hour}` } }],
  ["over-1d", { label: "Over a day ago", query: { olderThanMillis: `${24 * hour}` } }]
])

const withoutEmpty = (fields: Readonly<Record<string, string>>): Record<string, string> =>
  Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== ""))

/** The parameters of `GET /workflows`. */
export const queryOf = ({ age, ...rest }: Filter): Record<string, string> => ({
  ...withoutEmpty(rest),
  ...ages.get(age)?.query
})

const hrefWith = (fields: Readonly<Record<string, string>>): string =>
  `#workflows?${new URLSearchParams(withoutEmpty(fields)).toString()}`.replace(/\?$/, "")

export const hrefOfList = (filter: Filter): string => hrefWith({ ...filter })

export const hrefOfOne = (id: string): string => hrefWith({ id })

export const parse = (hash: string): Route => {
  if (!/^#workflows(\?|$)/.test(hash)) return { view: "cluster" }
  const fields = new URLSearchParams(hash.slice("#workflows".length))
  const get = (name: string) => fields.get(name) ?? ""
  return get("id") === ""
    ? {
        view: "list",
        filter: { name: get("name"), state: get("state"), age: get("age"), cursor: get("cursor") }
      }
    : { view: "one", id: get("id") }
}
