/**
 * What a supervisor such as systemd sees of `NodeRaft.launch` with `NodeLog`: exit codes, signals, and the
 * log.
 */
import { readFileSync, statSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { Authority } from "@effect-raft/test-certificates/Authority"
import { describe, expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as LongTimeouts from "../../../tools/vitest/LongTimeouts.ts"
import * as Command from "../../../tests/support/Command.ts"

const launch = Effect.fnUntraced(function* (
  variant: string,
  more: object = {},
  { env, ...start }: Command.StartOptions = {}
) {
  const { n1 } = yield* Command.addresses
  const directory = join(yield* Command.temporaryDirectory, "n1")
  const options = { nodeId: "n1", members: { n1 }, directory, config: LongTimeouts.soleConfig, ...more }
  const running = yield* Command.start([variant], "", {
    program: join(import.meta.dirname, "support/launched.ts"),
    env: { OPTIONS: JSON.stringify(options), NODE_COMPILE_CACHE: Command.compileCache, ...env },
    ...start
  })
  /** Fails if the process ends first. */
  const awaitLine = (text: string, read = running.stderr) =>
    Effect.raceFirst(
      Command.until(Effect.sync(() => read().includes(text))),
      Effect.flatMap(running.ended, (code) => Effect.die(`It has ended (${code}) without "${text}"`))
    )
  return { ...running, awaitLine }
})

describe("the exit code", () => {
  const missingFiles = { certFile: "/nowhere", keyFile: "/nowhere", caFile: "/nowhere" }
  const cases = [
    ["an unknown option", 2, "plain", { htpp: "" }, "htpp: unknown option"],
    ["a missing variable", 2, "missingSetting", {}, "NOT_SET"],
    ["a malformed member", 2, "plain", { members: { n1: "127.0.0.1:0", n2: "nowhere" } }, "nowhere"],
    ["a state that differs", 5, "diverged", {}, "Total"],
    ["settings that cannot be fetched", 1, "unreachableSettings", {}, "the vault"],
    ["a source of members that is down", 1, "memberSource", {}, "the registry"],
    ["a web server that cannot listen", 1, "webAddress", {}, "the web server cannot start"],
    ["a node that cannot listen", 1, "plain", { listen: "192.0.2.1:7001", insecure: true }, "Cannot listen"],
    ["certificates that are not there yet", 1, "plain", { tls: missingFiles }, "cannot be read"]
  ] as const
  for (const [name, code, variant, options, reason] of cases)
    Command.scenario(`of ${name} is ${code}, and the log has the reason once`, () =>
      Effect.gen(function* () {
        const { ended, stderr, stdout } = yield* launch(variant, options)
        expect(yield* ended).toBe(code)
        expect(stderr().match(/^timestamp=\S+ level=ERROR .*/gm)).toEqual([expect.stringContaining(reason)])
        expect(stdout()).toBe("")
      })
    )
})

describe("SIGHUP", () => {
  Command.scenario("reloads the certificates at once, and the node keeps running", () =>
    Effect.gen(function* () {
      const [authority, directory] = [new Authority(), yield* Command.temporaryDirectory]
      const { caFile, certFile, keyFile } = authority.issue(directory, { name: "n1" })
      const tls = { caFile, certFile, keyFile }
      // The reload after ten seconds must not make this test pass.
      const preload = `data:text/javascript,${encodeURIComponent(
        "const set = setTimeout; globalThis.setTimeout = (run, millis) => set(run, millis === 10000 ? 1e9 : millis)"
      )}`
      const node = yield* launch("plain", { tls }, { preload })
      yield* node.awaitLine("n1 has started")
      authority.issue(directory, { name: "n1" })
      node.kill("SIGHUP")
      yield* node.awaitLine("New connections use the renewed certificate")
      node.kill("SIGTERM")
      expect(yield* node.ended).toBe(0)
    })
  )

  Command.scenario("from a terminal that has closed stops the node", () =>
    Effect.gen(function* () {
      // Standard error is a terminal until the signal arrives.
      const preload = `data:text/javascript,${encodeURIComponent(`
        import tty from "node:tty"
        import { syncBuiltinESMExports } from "node:module"
        let isOpen = true
        tty.isatty = () => isOpen
        syncBuiltinESMExports()
        process.on("SIGHUP", () => (isOpen = false))`)}`
      const node = yield* launch("plain", {}, { preload })
      yield* node.awaitLine("n1 has started")
      node.kill("SIGHUP")
      expect(yield* node.ended).toBe(0)
    })
  )
})

describe("the log", () => {
  /** Starts and stops a node whose standard error is a file, and returns its lines. */
  const logOf = Effect.fnUntraced(function* (variant: string, isJournal: boolean) {
    const file = join(yield* Command.temporaryDirectory, "log")
    writeFileSync(file, "")
    const { dev, ino } = statSync(file, { bigint: true })
    const env = { LOG: file, JOURNAL_STREAM: `${dev}:${isJournal ? ino : ino + 1n}` }
    const node = yield* launch(variant, {}, { env, shell: 'exec "$@" 2>> "$LOG"' })
    const read = () => readFileSync(file, "utf8")
    yield* node.awaitLine("n1 has started", read)
    node.kill("SIGTERM")
    expect([yield* node.ended, node.stdout()]).toEqual([0, ""])
    return read().trimEnd().split("\n")
  })

  Command.scenario("has the start and the stop, without priorities outside the journal", () =>
    Effect.gen(function* () {
      const lines = yield* logOf("plain", false)
      expect(lines.filter((line) => !line.startsWith("timestamp="))).toEqual([])
      expect(lines.join("\n")).toMatch(/n1 has started as process \d+[^]*n1 is stopping[^]*n1 has stopped"$/)
    })
  )

  Command.scenario("has a priority on each line in the journal", () =>
    Effect.gen(function* () {
      const [first, ...rest] = yield* logOf("warning", true)
      expect(first).toMatch(/^<4>timestamp=\S+ level=WARN .*first\\nsecond/)
      expect(rest.filter((line) => !/^<6>timestamp=\S+ level=INFO /.test(line))).toEqual([])
    })
  )

  Command.scenario("goes only to the application's own Logger, if it has one", () =>
    Effect.gen(function* () {
      const lines = yield* logOf("ownLogger", true)
      expect(lines.filter((line) => !line.startsWith("{"))).toEqual([])
      expect(lines.at(-1)).toContain("n1 has stopped")
    })
  )
})
