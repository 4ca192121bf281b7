/**
 * Tests that settings outside of options objects are validated too: the annotations of HTTP routes, roles,
 * and the definitions of state machines. Node runs TypeScript without checking its types, and an invalid
 * value that was ignored could leave a route or a command unprotected.
 *
 * No node runs here, because an invalid setting must already be refused when it is declared.
 * `unknown-names.process.test.ts` covers the options objects.
 */
import { CertificateRole, Contract, StateMachine } from "@effect-raft/core"
import * as Rules from "@effect-raft/node/internal/http/Rules"
import * as RouteTable from "@effect-raft/node/internal/http/RouteTable"
import { SqlMachine } from "@effect-raft/sqlite"
import { Context, Effect, Schema } from "effect"
import { HttpApi, HttpApiEndpoint, HttpApiGroup } from "effect/http-api"
import { describe, expect, it } from "vitest"
import { fieldsOf } from "../../tools/docs/reference/Source.ts"

/** A value that looks plausible as a role, but that none of the tested settings accepts. */
const invalidValue = "admin"

/** All annotations for routes, by name. They are read from the exports, so that a new one is tested too. */
const annotations = Object.entries(Rules).filter(([, value]) => Context.isKey(value))

// With an empty list, the tests below would not run at all.
it("the list of annotations includes Role", () => expect(annotations.map(([name]) => name)).toContain("Role"))

describe.each(annotations)("an invalid value of the annotation %s", (name, key) => {
  const annotation = key as unknown as Context.Key<never, string>
  const endpoint = HttpApiEndpoint.post("wipe", "/wipe")
  const group = HttpApiGroup.make("own")
  const api = HttpApi.make("own")
  it.each([
    ["an endpoint", api.add(group.add(endpoint.annotate(annotation, invalidValue)))],
    ["a group", api.add(group.add(endpoint).annotate(annotation, invalidValue))],
    ["an API", api.add(group.add(endpoint)).annotate(annotation, invalidValue)]
  ])("is refused on %s", (_, annotated) => {
    const table = Effect.runSync(RouteTable.make)
    expect(() => table.routerFor(annotated as never)).toThrow(
      new RegExp(`POST /wipe.*${name}.*"${invalidValue}"`, "i")
    )
  })
})

it("an unknown role has no permissions, and nobody has it", () => {
  // `includes(role, needed)` says whether `role` has the permissions of `needed`. "node" is the highest role,
  // and "reader" the lowest.
  expect(CertificateRole.includes("node", invalidValue as never)).toBe(false)
  expect(CertificateRole.includes(invalidValue as never, invalidValue as never)).toBe(false)
  expect(CertificateRole.includes(invalidValue as never, "reader")).toBe(false)
})

/** Stands in for every function of a definition. Only the definition is checked, and no machine runs. */
const handler = () => undefined
/** A minimal `Structure`, which describes a state by functions instead of a Schema. */
const structure = { snapshot: handler, restore: handler }
/** A minimal valid method of each kind. */
const validMethods = {
  commands: { apply: handler },
  queries: { success: Schema.Int, read: handler },
  streams: { success: Schema.Int, open: handler },
  jobs: {}
}

// These two define a minimal state machine, in which `more` adds or replaces fields.
const defineInMemory = (more: object) =>
  StateMachine.Service()("test/A", { state: structure, initial: handler, ...more } as never)
const defineInSql = (more: object) => SqlMachine.Service()("test/A", { migrations: [], ...more })

// The fields that the tests give an invalid value. "misspelled" stands for a field that does not exist.
const sharedFields = [
  "allow",
  "commands",
  "queries",
  "jobs",
  "crons",
  "trustsOwnCode",
  "pendingWork",
  "misspelled"
]
const methodFields = ["payload", "success", "error", "codecs", "allow", "role", "freesSpace", "renewsLease"]
const jobFields = ["maxAttempts", "backoff", "timeout", "onFailure", "misspelled"]

describe.each([
  [
    "an in-memory state machine",
    defineInMemory,
    ["state", "initial", "version", "previous", "migrate", "without", "streams"]
  ],
  ["a SQL machine", defineInSql, ["migrations", "functions", "maxQueryRows", "queryTimeout"]]
])("the definition of %s", (_, define, ownFields) => {
  // Only an in-memory state machine can have streams.
  const kinds = Object.entries(validMethods).filter(
    ([kind]) => define === defineInMemory || kind !== "streams"
  )

  it("is accepted with a valid method of each kind", () => {
    for (const [kind, method] of kinds) expect(() => define({ [kind]: { A: method } })).not.toThrow()
  })

  it.each([...sharedFields, ...ownFields])("is refused with an invalid value of %s", (field) => {
    expect(() => define({ [field]: invalidValue })).toThrow(new RegExp(`test/A.*${field}`))
  })

  it.each(kinds)("is refused with an invalid value in any field of its %s", (kind, method) => {
    // Each kind also gets the fields of the other kinds, which it must refuse whatever their value is.
    for (const field of new Set([...methodFields, ...jobFields, ...Object.keys(method)]))
      expect(() => define({ [kind]: { A: { ...method, [field]: invalidValue } } }), field).toThrow(
        new RegExp(`test/A.*${field}`)
      )
  })

  it.each(kinds)("is refused if one of its %s is not an object", (kind) => {
    for (const value of [invalidValue, null])
      expect(() => define({ [kind]: { A: value } })).toThrow(`${kind}.A must be an object`)
  })

  it("is refused with a role on a query, where it would have no effect", () => {
    expect(() => define({ queries: { A: { ...validMethods.queries, role: "operator" } } })).toThrow(
      'field "role"'
    )
  })

  it("is refused with a query that has no success Schema", () => {
    expect(() => define({ queries: { A: { read: handler } } })).toThrow('"A" has no success')
  })
})

it("a Structure is refused with an invalid value in any field", () => {
  // The fields are read from the interface's source, so that a new one is tested too. None of them is a
  // number.
  const fields = fieldsOf("core/src/internal/machines/definition/Definition.ts", "Structure")
  expect(fields.length).toBeGreaterThan(5)
  for (const { name } of fields)
    expect(() => defineInMemory({ state: { ...structure, [name]: 7 } }), name).toThrow(
      new RegExp(`test/A.*${name}`)
    )
})

it("a Structure is refused with a misspelled field", () => {
  expect(() => defineInMemory({ state: { ...structure, signatur: "1" } })).toThrow("did you mean signature?")
})

it("a migration is refused with a misspelled field", () => {
  const migrations = [{ name: "first", sql: "SELECT 1", runAsis: true }]
  expect(() => defineInSql({ migrations })).toThrow("did you mean runAsIs?")
})

it("a SQL machine's functions are refused if they are not an object", () => {
  expect(() => defineInSql({ functions: handler })).toThrow("functions must be an object")
})

it("Contract.merge refuses a part with an allow rule, instead of dropping the rule", () => {
  expect(() => Contract.merge({ allow: { operate: handler } } as never)).toThrow("field allow")
})
