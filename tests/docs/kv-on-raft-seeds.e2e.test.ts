/** The example kv-on-raft under random faults, and with the bugs that its tutorial warns of. */
import { readFileSync } from "node:fs"
import { registerHooks } from "node:module"
import { Linearizability } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as TestClock from "effect/testing/TestClock"
import * as KvServer from "../../examples/kv-on-raft/KvServer.ts"
import { runWithFaults } from "../../examples/kv-on-raft/RandomFaults.ts"
import { scaled } from "../../tools/vitest/Scale.ts"

const source = new URL("../../examples/kv-on-raft/KvServer.ts", import.meta.url)

/** Loads the server with a piece of its text replaced. */
const loadChanged = async (line: string, replacement: string): Promise<typeof KvServer> => {
  const text = readFileSync(source, "utf8")
  assert.include(text, line)
  const url = `${source.href}?changed=${encodeURIComponent(line)}`
  const hooks = registerHooks({
    load: (loaded, context, next) =>
      loaded === url
        ? { format: "module-typescript", source: text.replace(line, replacement), shortCircuit: true }
        : next(loaded, context)
  })
  return (import(url) as Promise<typeof KvServer>).finally(() => hooks.deregister())
}

const run = ({ layer }: typeof KvServer, seed: number) =>
  Effect.provide(runWithFaults(layer({ snapshotEveryEntries: 10 }), `${seed}`), TestClock.layer(), {
    local: true
  })

it.effect(
  "the history is linearizable for 200 seeds, with partitions, lost messages, restarts and installed snapshots",
  () =>
    Effect.gen(function* () {
      const seeds = scaled(200)
      const seen = { answered: 0, installed: 0, crashed: 0, elected: 0 }
      for (let seed = 1; seed <= seeds; seed++) {
        const { history, trace, verdict } = yield* run(KvServer, seed)
        const explanation = Linearizability.render(Linearizability.KvModel, verdict)
        assert.strictEqual(verdict._tag, "Linearizable", `seed ${seed}: ${explanation}`)
        seen.answered += history.filter(({ outcome }) => outcome._tag === "Ok").length
        // Formatting a trace takes longer than its run.
        if (seed > 10) continue
        const count = (pattern: RegExp) => trace().filter((line) => pattern.test(line)).length
        seen.installed += count(/RestoreMachine/)
        seen.crashed += count(/Crashed/)
        seen.elected += count(/Leader .* RoleChanged/)
      }
      assert.isAbove(seen.answered, 50 * seeds)
      assert.isAbove(seen.installed, 10)
      assert.isAbove(seen.crashed, 10)
      assert.isAbove(seen.elected, 20)
    }),
  600_000
)

it.effect.each([
  ["without the detection of duplicates", "if (isApplied(write)) return\n"],
  ["whose Get does not wait for its index", "yield* awaitApplied(readIndex)\n"],
  ["that does not notice a replaced write", "if (!isApplied(write)) return yield* "]
] as const)(
  "the checker refuses a server %s",
  ([, line]) =>
    Effect.gen(function* () {
      const server = yield* Effect.promise(() => loadChanged(line, ""))
      let seed = 1
      while (seed <= 200 && (yield* run(server, seed)).verdict._tag !== "NotLinearizable") seed++
      assert.isAtMost(seed, 200, "no seed has found the bug")
    }),
  600_000
)

it.effect("a run fails with the defect of a server whose apply loop throws", () =>
  Effect.gen(function* () {
    const server = yield* Effect.promise(() => loadChanged("values.set(", 'throw Error("a bug of ours"); ('))
    const exit = yield* Effect.exit(run(server, 1))
    assert(Exit.isFailure(exit))
    assert.include(Cause.pretty(exit.cause), "a bug of ours")
  })
)
