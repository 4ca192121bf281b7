/**
 * Adds an unknown name at each level of every public options object, and expects an error that names it with
 * its path.
 */
import { assert, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Stream from "effect/Stream"
import { calls, services } from "./OptionCalls.ts"
import { findPublicOptions } from "./PublicOptions.ts"

/** The functions whose objects only look like options, and one that must not refuse any. */
const notOptions = [
  // Sent or stored formats, and values that the library has made.
  /^core\/(Backup|LogEntry|RaftError|RaftMessage)\./,
  /\.(toDenial|render)$/,
  // Ports and callbacks, which the library calls.
  /^core\/(RaftStorage|RaftTransport|RaftClientTransport\.[A-Z])/,
  /\.(Allow|MachineAllow\.\w+|\w*Options\.\w+|MakeDisk)$|SimulatedFiles/,
  // A refusal would fail the command, so adding a log line to a handler could change a replicated state.
  /^core\/StateMachine\.CommandMeta\.log$/,
  // A contract.
  /^web\/MachineHttp\.group$/,
  // All machines share their methods' options, which `core/StateMachine` covers.
  /^workflows\/ClusterMachine\./,
  /^kv\/KvMachine\./,
  // A caller, or what a client has presented.
  /^kv\/Auth\.Auth\.(identify|kvFor|requireRoot|requireUser|checkRead)$/
]

/**
 * Options whose value is passed on as it is: a service, a class, a stored format, or a result of the library.
 */
const opaque = new Set(["at", "disk", "meta", "model", "owner", "startWith", "state", "workload"])

const found = findPublicOptions()

it("every public function that takes options has a call in OptionCalls.ts", () => {
  assert.sameMembers([...found.get("node/NodeRaft.layerClient")!], ["", "tls", "user"])
  const missing = [...found.keys()].filter(
    (name) => !(name in calls) && !notOptions.some((pattern) => pattern.test(name))
  )
  assert.deepStrictEqual(missing, [])
})

const run = (result: unknown): Effect.Effect<unknown, Error> => {
  if (Layer.isLayer(result)) return Effect.scoped(Layer.build(result as Layer.Layer<unknown, Error>))
  if (Effect.isEffect(result)) return result as Effect.Effect<unknown, Error>
  return Stream.isStream(result) ? Stream.runHead(result as Stream.Stream<unknown, Error>) : Effect.void
}

const cases = Object.keys(calls).flatMap((name) =>
  (found.get(name) ?? [""])
    .map((level) => (level === "" ? [] : level.split(".")))
    .filter((keys) => !keys.some((key) => opaque.has(key)))
    .map((keys) => ({ name, path: [...keys, "misspelled"].join(".") }))
)

it.effect.each(cases)("$name refuses $path", ({ name, path }) =>
  Effect.gen(function* () {
    const more = path
      .split(".")
      .reduceRight<unknown>((value, key) => ({ [key]: value }), "classified") as object
    const exit = yield* Effect.exit(Effect.suspend(() => run(calls[name]!(more))))
    const message = exit._tag === "Failure" ? (Cause.squash(exit.cause) as Error).message : "accepted"
    assert.include(message, `${path}: unknown option; expected one of: `)
    assert.notInclude(message, "classified")
  }).pipe(Effect.provide(services))
)
