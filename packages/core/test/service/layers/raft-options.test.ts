/**
 * Tests `RaftOptions.check`, which validates a node's options before it starts. If they are out of range or
 * contradict each other, the error must say which option is wrong, and what is allowed.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as RaftOptions from "../../../src/internal/service/layers/RaftOptions.ts"

const members = { n1: "memory:1", n2: "memory:2" }

type InvalidCase = readonly [what: string, options: RaftOptions.Options, messageParts: ReadonlyArray<string>]

it.effect.each<InvalidCase>([
  ["a node that is not a member", { nodeId: "n9", members }, ["members: n9 is not one of them (n1, n2)"]],
  ["no members", { nodeId: "n1" }, ["members: list the members of a new cluster"]],
  ["members and join", { nodeId: "n1", members, join: true }, ["members: a node that joins a cluster"]],
  [
    "a heartbeat interval that is too long",
    { nodeId: "n1", members, config: { heartbeatIntervalMillis: 300 } },
    ["config: ", "heartbeatInterval (300 ms) must be at most half of electionTimeout (500 ms)"]
  ],
  [
    "a limit of 0",
    { nodeId: "n1", members, config: { maxAppendBytes: 0 } },
    ["config: ", "at most 67108864", "maxAppendBytes"]
  ],
  [
    "leases without CheckQuorum",
    { nodeId: "n1", members, config: { leaseReads: true, checkQuorum: false } },
    ["config: ", "leaseReads requires checkQuorum"]
  ]
])("an error says what is wrong: %s", ([, options, messageParts]) =>
  Effect.map(Effect.flip(RaftOptions.check(options)), ({ message }) => {
    for (const part of messageParts) assert.include(message, part)
  })
)

it.effect("a node id such as 'constructor' does not get an address from Object.prototype", () =>
  Effect.gen(function* () {
    const checked = yield* RaftOptions.check({ nodeId: "constructor", join: true, members: {} })
    assert.strictEqual(checked.address, null)
    assert.isUndefined(checked.addresses?.get("toString"))
  })
)
