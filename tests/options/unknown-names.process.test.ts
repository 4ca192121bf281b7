/**
 * Tests that every public function refuses an option whose name it does not know, instead of ignoring a typo
 * (docs/decisions/options.md).
 *
 * `PublicOptions.ts` finds the functions and the _levels_ of their options: the options object itself, and
 * each object directly in it. `OptionCalls.ts` says how to call them. There is one test for each function and
 * level, which puts the name `misspelled` there.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { calls, findRefusal } from "./OptionCalls.ts"
import { findPublicOptions } from "./PublicOptions.ts"

/** The functions that need no call in `OptionCalls.ts`. Most take an object that only looks like options. */
const exemptFunctions = [
  // These take sent or stored formats, or values that the library has made.
  /^core\/(Backup|LogEntry|RaftError|RaftMessage)\./,
  /\.(toDenial|render)$/,
  // These are ports and callbacks, so it is the library that calls them.
  /^core\/(RaftStorage|RaftTransport|RaftClientTransport\.[A-Z])/,
  /\.(Allow|MachineAllow\.\w+|\w*Options\.\w+|MakeDisk)$|SimulatedFiles/,
  // This must not refuse an option. That would fail the command, so adding a log line to a handler could
  // change a replicated state.
  /^core\/StateMachine\.CommandMeta\.log$/,
  // This takes a contract, which lists a machine's methods.
  /^web\/MachineHttp\.group$/,
  // The methods of all state machines have the same options, which the calls for `core/StateMachine` cover.
  /^workflows\/ClusterMachine\./,
  /^kv\/KvMachine\./,
  // These take a caller, or the credentials that a client has presented.
  /^kv\/Auth\.Auth\.(identify|kvFor|requireRoot|requireUser|checkRead)$/
]

/**
 * Options that are not tested as levels, because their value is passed on as it is: a service, a class, a
 * stored format, or a result of the library.
 */
const opaqueOptions = new Set(["at", "disk", "meta", "model", "owner", "startWith", "state", "workload"])

const levelsByFunction = findPublicOptions()

// If the search found nothing, the next test would pass too.
it("the search for options finds the known levels of NodeRaft.layerClient", () => {
  assert.sameMembers([...levelsByFunction.get("node/NodeRaft.layerClient")!], ["", "tls", "user"])
})

it("every public function that takes options has a call in OptionCalls.ts", () => {
  const missing = [...levelsByFunction.keys()].filter(
    (name) => !(name in calls) && !exemptFunctions.some((pattern) => pattern.test(name))
  )
  assert.deepStrictEqual(missing, [])
})

/** The value of the unknown option. No error may show it, because a misspelled option may hold a secret. */
const secret = "classified"

const cases = Object.keys(calls).flatMap((name) => {
  // A call that the search does not list, such as "kv/Kv.Kv.range, first argument", has only the top level.
  const levels = levelsByFunction.get(name) ?? [""]
  return levels
    .map((level) => (level === "" ? [] : level.split(".")))
    .filter((keys) => !keys.some((key) => opaqueOptions.has(key)))
    .map((keys) => ({ name, path: [...keys, "misspelled"].join(".") }))
})

it.effect.each(cases)("$name refuses the unknown option $path, without showing its value", ({ name, path }) =>
  Effect.gen(function* () {
    const message = yield* findRefusal(name, path, secret)
    assert.include(message, `${path}: unknown option; expected one of: `)
    assert.notInclude(message, secret)
  })
)
