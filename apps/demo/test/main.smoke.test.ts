/**
 * The real program, as `pnpm demo` runs it: its output, its exit codes, and that it leaves nothing behind.
 */
import { readdirSync } from "node:fs"
import { defaultMaxValueBytes } from "@effect-raft/kv/Kv"
import { expect } from "@effect/vitest"
import { Effect } from "effect"
import { root, run, scenario, start, temporaryDirectory } from "../../../tests/support/Command.ts"

const program = `${root}/apps/demo/src/main.ts`

/** The demo's exit code after a signal or a closed standard output. */
const interruptedExitCode = 130

/**
 * Starts the demo with a temporary directory of its own, whose contents `files` lists. In `shell`, `"$@"` is
 * the demo's command line. The environment names a proxy that does not exist, because the demo must reach its
 * nodes directly even if the user has a proxy.
 */
const startDemo = Effect.fnUntraced(function* (
  args: ReadonlyArray<string>,
  input: string,
  shell: string = 'exec "$@"'
) {
  const directory = yield* temporaryDirectory
  const proxy = { HTTP_PROXY: "http://127.0.0.1:9", NODE_USE_ENV_PROXY: "1" }
  const env = { ...proxy, TMPDIR: directory }
  const demo = yield* start(args, input, { program, env, shell, detached: true })
  // The nodes share the demo's standard error, so `ended` also waits for each of them to exit.
  return { ...demo, files: () => readdirSync(directory) }
})

/** So many that the demo is still writing when a signal arrives. */
const manyKeys = Array.from({ length: 100_000 }, (_, index) => `key${index}=1\n`).join("")

for (const [args, nodeLocation] of [
  [[], /process \d+/],
  [["--transport", "memory"], /this process/]
] as const)
  scenario(`${["demo", ...args].join(" ")} kills the leader, and then finds all keys on all nodes`, () =>
    Effect.gen(function* () {
      const demo = yield* startDemo(args, `a=1\nlargest=${"v".repeat(defaultMaxValueBytes)}\n`)
      expect(yield* demo.ended).toBe(0)
      expect(demo.stderr()).not.toContain("unexpectedly")
      expect(demo.stdout()).toMatch(nodeLocation)
      // The same node leads, is killed, restarts and has all keys: the two above, and the one that it missed.
      expect(demo.stdout()).toMatch(/leader +(n\d) leads.*\nkill +\1, [^]*start +\1 [^]*read +\1 has 3 of 3/)
      expect(demo.stdout().match(/has 3 of 3 keys as written/g)).toHaveLength(3)
      expect(demo.stdout()).toMatch(/all checks passed\n.*npx -y pnpm@12 effect-raft up\n$/)
      expect(demo.files()).toEqual([])
    })
  )

for (const [name, signal] of [
  ["Ctrl-C", "SIGINT"],
  ["a closed terminal", "SIGHUP"]
] as const)
  scenario(`after ${name}, the demo leaves no process and no file behind`, () =>
    Effect.gen(function* () {
      const demo = yield* startDemo([], manyKeys)
      yield* demo.waitForOutput(/^write /m)
      expect(demo.files()).toHaveLength(1)
      demo.kill(signal)
      expect(yield* demo.ended).toBe(interruptedExitCode)
      expect(demo.files()).toEqual([])
    })
  )

scenario("the nodes end when the demo is killed with kill -9", () =>
  Effect.gen(function* () {
    const demo = yield* startDemo([], manyKeys)
    yield* demo.waitForOutput(/^write /m)
    process.kill(demo.pid, "SIGKILL")
    expect(yield* demo.ended).toBe("SIGKILL")
  })
)

scenario("if another program kills a node, the demo reports which node has exited", () =>
  Effect.gen(function* () {
    const demo = yield* startDemo([], manyKeys, 'exec "$@" 2>&1')
    const [, pid] = yield* demo.waitForOutput(/n3 runs in process (\d+)[^]*^write /m)
    process.kill(Number(pid), "SIGKILL")
    yield* demo.waitForOutput(/n3 exited unexpectedly/)
  })
)

scenario("when piped into `head -1`, the demo exits and leaves no file behind", () =>
  Effect.gen(function* () {
    const demo = yield* startDemo([], manyKeys, '{ "$@"; echo "exit code $?" >&2; } | head -1')
    yield* demo.ended
    expect(demo.stderr()).toMatch(/exit code 130\n$/)
    expect(demo.files()).toEqual([])
  })
)

scenario("an invalid line of input gives exit code 2 before any node starts", () =>
  Effect.gen(function* () {
    const { code, stdout, stderr } = yield* run([], "a=1\nnonsense\n", { program })
    expect([code, stdout]).toEqual([2, ""])
    expect(stderr).toBe('demo: Line 2 of standard input is not key=value: "nonsense"\n')
  })
)

scenario("an unknown transport gives exit code 2 and lists the valid ones", () =>
  Effect.gen(function* () {
    const { code, stderr } = yield* run(["--transport", "udp"], "", { program })
    expect([code, stderr]).toEqual([2, expect.stringMatching(/--transport[^]*tcp.*memory/)])
  })
)

scenario("a cluster that cannot start gives exit code 1 and the reason", () =>
  Effect.gen(function* () {
    const env = { TMPDIR: `${yield* temporaryDirectory}/missing` }
    const { code, stderr } = yield* run([], "a=1\n", { program, env })
    expect([code, stderr]).toEqual([
      1,
      expect.stringMatching(/^demo: Could not prepare a directory.*missing.*\n$/)
    ])
  })
)
