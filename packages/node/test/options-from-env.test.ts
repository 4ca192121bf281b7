/**
 * Tests `NodeRaft.optionsFromEnv`, which merges three sources of options. From the lowest precedence to the
 * highest, they are the _defaults_ in the code, the JSON in the variable RAFT_OPTIONS, and the _overrides_ in
 * the code. The environment is faked, and no node is started.
 */
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { describe, expect, it } from "@effect/vitest"
import * as ConfigProvider from "effect/ConfigProvider"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"

/** The options that every node needs. They are among the defaults of each test. */
const required = { nodeId: "n1", directory: "data" }

/** Reads the options in an environment where RAFT_OPTIONS has this `text`. */
const readOptions = (text: string, defaults: object = {}, overrides: object = {}) =>
  NodeRaft.optionsFromEnv({ ...required, ...defaults }, overrides).parse(
    ConfigProvider.fromEnv({ env: { RAFT_OPTIONS: text } })
  )

const members = { n1: "a:1" }
const autopilotWithOptions = { autopilot: { maxStopDelay: 5000 } }

describe("merging RAFT_OPTIONS with the defaults", () => {
  const cases = [
    {
      title: "members replace the default members as a whole",
      defaults: { members: { n2: "b:1" } },
      json: { members },
      merged: { members }
    },
    {
      title: "a default http whose address is undefined does not turn the server on",
      defaults: { http: { listen: undefined } },
      json: {},
      merged: {}
    },
    {
      title: "join drops the default members",
      defaults: { members },
      json: { join: true },
      merged: { join: true }
    },
    {
      title: "members drop the default join",
      defaults: { join: true },
      json: { members },
      merged: { members }
    },
    {
      title: "autopilot: true keeps the default options of the autopilot",
      defaults: autopilotWithOptions,
      json: { autopilot: true },
      merged: autopilotWithOptions
    },
    {
      title: "http: false turns the server off",
      defaults: { http: "a:1" },
      json: { http: false },
      merged: { http: false }
    },
    {
      title: "an address for http turns on a server that the defaults have turned off",
      defaults: { http: false },
      json: { http: "a:1" },
      merged: { http: { listen: "a:1" } }
    },
    {
      title: "autopilot: false turns the autopilot off",
      defaults: autopilotWithOptions,
      json: { autopilot: false },
      merged: { autopilot: false }
    },
    {
      title: "an object for http keeps the default address",
      defaults: { http: "a:1" },
      json: { http: { maxConnections: 1 } },
      merged: { http: { listen: "a:1", maxConnections: 1 } }
    },
    {
      title: "an address for clients replaces only clients.listen",
      defaults: { clients: { listen: "a:1", address: "b:1" } },
      json: { clients: "a:2" },
      merged: { clients: { listen: "a:2", address: "b:1" } }
    }
  ]
  for (const { defaults, json, merged, title } of cases)
    it.effect(title, () =>
      Effect.gen(function* () {
        const options = yield* readOptions(JSON.stringify(json), defaults)
        expect(options).toEqual({ ...required, ...merged })
      })
    )
})

it.effect("each setting of config comes, as a whole, from the highest source that defines it", () =>
  Effect.gen(function* () {
    const defaults = { config: { heartbeatInterval: 1, electionTimeout: { minutes: 1 } } }
    const text = '{ "config": { "electionTimeout": { "seconds": 2 }, "requestTimeout": 2 } }'
    const overrides = { config: { electionTimeout: undefined, requestTimeout: 3 } }
    const { config } = yield* readOptions(text, defaults, overrides)
    // The two durations for `electionTimeout` are not merged into one minute and two seconds.
    expect(config).toEqual({ heartbeatInterval: 1, electionTimeout: { seconds: 2 }, requestTimeout: 3 })
  })
)

it.effect("autopilot.kubernetes in the JSON becomes a layer for the autopilot's member source", () =>
  Effect.gen(function* () {
    const text = '{"autopilot":{"kubernetes":{"statefulSet":"a","port":1}}}'
    const { autopilot } = yield* readOptions(text, autopilotWithOptions)
    expect(autopilot).toEqual({ maxStopDelay: 5000, source: expect.toSatisfy(Layer.isLayer) as unknown })
  })
)

// RAFT_OPTIONS may hold secrets. In these cases, the word "secret" stands for one.
it.effect.each<[text: string, message: RegExp, overrides?: object]>([
  // The text is not a JSON object.
  ['{\n"tls": "secret" "a": 1}', /^RAFT_OPTIONS: invalid JSON at line 2, column 17;/],
  ['{"tls": secret}', /^RAFT_OPTIONS: invalid JSON at line 1, column 9;/],
  ['["secret"]', /^RAFT_OPTIONS: expected an object/],
  ["null", /^RAFT_OPTIONS: expected an object/],
  // A value is invalid. A valid override must not hide that.
  ['{"tls":"secret"}', /^RAFT_OPTIONS: tls: invalid value/],
  ['{"config":null}', /^RAFT_OPTIONS: config: invalid value null/],
  ['{"config":"fast"}', /^RAFT_OPTIONS: config: invalid value/, { config: { requestTimeout: 1 } }],
  // A key is unknown. The merge must treat `__proto__` like any other key.
  ['{"__proto__":{"insecure":true}}', /^RAFT_OPTIONS: __proto__: unknown option/],
  ['{"config":{"__proto__":{}}}', /^RAFT_OPTIONS: config.__proto__: unknown option/],
  ['{"autopilot":{"kubernets":{}}}', /^RAFT_OPTIONS: .*did you mean kubernetes/],
  ['{"autopilot":{"kubernetes":{"prt":1}}}', /^RAFT_OPTIONS: autopilot.kubernetes.prt: /],
  // The message does not blame the variable if a value is missing, or comes from the code.
  ['{"http":{}}', /^http.listen: missing.*Set it in RAFT_OPTIONS/],
  ["", /^htpp: unknown option/, { htpp: "" }]
])("with RAFT_OPTIONS=%j, the error says what is wrong, and quotes no secret", ([text, message, overrides]) =>
  Effect.gen(function* () {
    const { cause } = yield* Effect.flip(readOptions(text, {}, overrides))
    expect(cause.message).toMatch(message)
    expect(cause.message).not.toContain("secret")
  })
)
