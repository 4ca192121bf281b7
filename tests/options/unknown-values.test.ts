/**
 * A setting that is not in an options object is also refused when it is declared, if its value is unknown.
 */
import { CertificateRole, Contract, StateMachine } from "@effect-raft/core"
import * as Rules from "@effect-raft/node/internal/http/Rules"
import * as RouteTable from "@effect-raft/node/internal/http/RouteTable"
import { SqlMachine } from "@effect-raft/sqlite"
import { Context, Effect, Schema } from "effect"
import { HttpApi, HttpApiEndpoint, HttpApiGroup } from "effect/http-api"
import { describe, expect, it } from "vitest"
import { fieldsOf } from "../../tools/docs/reference/Source.ts"

const unknown = "admin"

const annotations = Object.entries(Rules).filter(([, value]) => Context.isKey(value))

it("the annotations are found", () => expect(annotations.map(([name]) => name)).toContain("Role"))

describe.each(annotations)("the annotation %s", (name, key) => {
  const annotation = key as unknown as Context.Key<never, string>
  const endpoint = HttpApiEndpoint.post("wipe", "/wipe")
  const [group, api] = [HttpApiGroup.make("own"), HttpApi.make("own")]
  it.each([
    ["an endpoint", api.add(group.add(endpoint.annotate(annotation, unknown)))],
    ["a group", api.add(group.add(endpoint).annotate(annotation, unknown))],
    ["an API", api.add(group.add(endpoint)).annotate(annotation, unknown)]
  ])("is refused on %s", (_, annotated) => {
    const table = Effect.runSync(RouteTable.make)
    expect(() => table.routerFor(annotated as never)).toThrow(
      new RegExp(`POST /wipe.*${name}.*"${unknown}"`, "i")
    )
  })
})

it("a role that is unknown has no permissions, and nobody has it", () => {
  expect(CertificateRole.includes("node", unknown as never)).toBe(false)
  expect(CertificateRole.includes(unknown as never, unknown as never)).toBe(false)
  expect(CertificateRole.includes(unknown as never, "reader")).toBe(false)
})

const handler = () => undefined
const structure = { snapshot: handler, restore: handler }
const methods = {
  commands: { apply: handler },
  queries: { success: Schema.Int, read: handler },
  streams: { success: Schema.Int, open: handler },
  jobs: {}
}
const inMemory = (more: object) =>
  StateMachine.Service()("test/A", { state: structure, initial: handler, ...more } as never)
const inSql = (more: object) => SqlMachine.Service()("test/A", { migrations: [], ...more })

const shared = ["allow", "commands", "queries", "jobs", "crons", "misspelled"]
const methodFields = ["payload", "success", "error", "codecs", "allow", "role", "freesSpace", "renewsLease"]
const jobFields = ["maxAttempts", "backoff", "timeout", "onFailure", "misspelled"]

describe.each([
  ["in memory", inMemory, ["state", "initial", "version", "previous", "migrate", "without", "streams"]],
  ["in SQL", inSql, ["migrations", "functions", "maxQueryRows", "queryTimeout"]]
])("a definition %s", (_, define, ownFields) => {
  const kinds = Object.entries(methods).filter(([kind]) => define === inMemory || kind !== "streams")

  it("is accepted without a mistake", () => {
    for (const [kind, method] of kinds) expect(() => define({ [kind]: { A: method } })).not.toThrow()
  })

  it.each([...shared, ...ownFields])("is refused with an unknown value of %s", (field) => {
    expect(() => define({ [field]: unknown })).toThrow(new RegExp(`test/A.*${field}`))
  })

  it.each(kinds)("is refused with an unknown value in any field of its %s", (kind, method) => {
    for (const field of new Set([...methodFields, ...jobFields, ...Object.keys(method)]))
      expect(() => define({ [kind]: { A: { ...method, [field]: unknown } } }), field).toThrow(
        new RegExp(`test/A.*${field}`)
      )
    for (const value of [unknown, null])
      expect(() => define({ [kind]: { A: value } })).toThrow(`${kind}.A must be an object`)
  })

  it("is refused with a role on a query, where it would have no effect", () => {
    expect(() => define({ queries: { A: { ...methods.queries, role: "operator" } } })).toThrow('field "role"')
  })

  it("is refused with a query that has no success", () => {
    expect(() => define({ queries: { A: { read: handler } } })).toThrow('"A" has no success')
  })
})

it("a Structure is refused with an unknown value in any field", () => {
  const fields = fieldsOf("core/src/internal/machines/definition/Definition.ts", "Structure")
  expect(fields.length).toBeGreaterThan(5)
  for (const { name } of fields)
    expect(() => inMemory({ state: { ...structure, [name]: 7 } }), name).toThrow(
      new RegExp(`test/A.*${name}`)
    )
})

it("a part of a contract is refused with a field that merge would lose", () => {
  expect(() => Contract.merge({ allow: { operate: handler } } as never)).toThrow("field allow")
})
