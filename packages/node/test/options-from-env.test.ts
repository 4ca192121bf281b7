/**
 * How `NodeRaft.optionsFromEnv` merges the defaults, RAFT_OPTIONS and the overrides, and what it says about
 * mistakes.
 */
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { expect, it } from "@effect/vitest"
import * as ConfigProvider from "effect/ConfigProvider"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"

const place = { nodeId: "n1", directory: "data" }

const read = (RAFT_OPTIONS: string, defaults: object = {}, overrides: object = {}) =>
  NodeRaft.optionsFromEnv({ ...place, ...defaults }, overrides).parse(
    ConfigProvider.fromEnv({ env: { RAFT_OPTIONS } })
  )

const members = { n1: "a:1" }
const delayed = { autopilot: { maxStopDelay: 5 } }

it.effect.each<[string, object, object, object]>([
  ["members replace members", { members: { n2: "b:1" } }, { members }, { members }],
  ["an unset address adds no server", { http: { listen: undefined } }, {}, {}],
  ["join replaces members", { members }, { join: true }, { join: true }],
  ["members replace join", { join: true }, { members }, { members }],
  ["true keeps the autopilot's options", delayed, { autopilot: true }, delayed],
  ["false turns http off", { http: "a:1" }, { http: false }, { http: false }],
  ["an address turns it on again", { http: false }, { http: "a:1" }, { http: { listen: "a:1" } }],
  ["false turns the autopilot off", delayed, { autopilot: false }, { autopilot: false }],
  [
    "an object keeps an address",
    { http: "a:1" },
    { http: { maxConnections: 1 } },
    { http: { listen: "a:1", maxConnections: 1 } }
  ],
  [
    "an address replaces only listen",
    { clients: { listen: "a:1", address: "b:1" } },
    { clients: "a:2" },
    { clients: { listen: "a:2", address: "b:1" } }
  ]
])("%s", ([, defaults, json, merged]) =>
  Effect.map(read(JSON.stringify(json), defaults), (options) =>
    expect(options).toEqual({ ...place, ...merged })
  )
)

it.effect("the last source that has a setting wins, and a duration is a single value", () =>
  Effect.gen(function* () {
    const { config } = yield* read(
      '{ "config": { "electionTimeout": { "seconds": 2 }, "requestTimeout": 2 } }',
      { config: { heartbeatInterval: 1, electionTimeout: { minutes: 1 } } },
      { config: { electionTimeout: undefined, requestTimeout: 3 } }
    )
    expect(config).toEqual({ heartbeatInterval: 1, electionTimeout: { seconds: 2 }, requestTimeout: 3 })
  })
)

it.effect("autopilot.kubernetes becomes the source of members", () =>
  Effect.map(read('{"autopilot":{"kubernetes":{"statefulSet":"a","port":1}}}', delayed), ({ autopilot }) =>
    expect(autopilot).toEqual({ maxStopDelay: 5, source: expect.toSatisfy(Layer.isLayer) as unknown })
  )
)

it.effect.each<[string, RegExp, object?]>([
  ['{\n"tls": "secret" "a": 1}', /^RAFT_OPTIONS: invalid JSON at line 2, column 17;/],
  ['{"tls": secret}', /^RAFT_OPTIONS: invalid JSON at line 1, column 9;/],
  ['["secret"]', /^RAFT_OPTIONS: expected an object/],
  ["null", /^RAFT_OPTIONS: expected an object/],
  ['{"tls":"secret"}', /^RAFT_OPTIONS: tls: invalid value/],
  ['{"config":null}', /^RAFT_OPTIONS: config: invalid value null/],
  ['{"config":"fast"}', /^RAFT_OPTIONS: config: invalid value/, { config: { requestTimeout: 1 } }],
  ['{"__proto__":{"insecure":true}}', /^RAFT_OPTIONS: __proto__: unknown option/],
  ['{"config":{"__proto__":{}}}', /^RAFT_OPTIONS: config.__proto__: unknown option/],
  ['{"autopilot":{"kubernets":{}}}', /^RAFT_OPTIONS: .*did you mean kubernetes/],
  ['{"autopilot":{"kubernetes":{"prt":1}}}', /^RAFT_OPTIONS: autopilot.kubernetes.prt: /],
  ['{"http":{}}', /^http.listen: missing.*Set it in RAFT_OPTIONS/],
  ["", /^htpp: unknown option/, { htpp: "" }]
])("%j is refused with the place of the mistake, and without secrets", ([text, message, overrides]) =>
  Effect.map(Effect.flip(read(text, {}, overrides)), ({ cause }) => {
    expect(cause.message).toMatch(message)
    expect(cause.message).not.toContain("secret")
  })
)
