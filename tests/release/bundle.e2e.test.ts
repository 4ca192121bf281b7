/**
 * Tests the bundle of the CLI that `pnpm bundle` builds. The test builds it in a temporary directory, away
 * from the sources and their `node_modules`, and runs every command of the CLI in a real process.
 *
 * It looks for what bundling can break, such as a missing module, file or worker thread. So a command only
 * has to get far enough to show that its code works, and for some commands an expected error is enough. It is
 * one long test, because the commands share the bundle and a cluster.
 */
import * as NodeChildProcess from "node:child_process"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { assert, expect } from "@effect/vitest"
import { Authority } from "@effect-raft/test-certificates/Authority"
import * as Effect from "effect/Effect"
import * as Cli from "@effect-raft/cli/Cli"
import * as ClusterPlan from "@effect-raft/cli/cluster/ClusterPlan"
import * as Ports from "@effect-raft/cli/cluster/Ports"
import { run, scenario, start, temporaryDirectory } from "../support/Command.ts"
import * as ArchivedApp from "../support/fixtures/ArchivedApp.ts"
import * as Http from "../support/Http.ts"
import * as Serving from "../support/Serving.ts"

const exitCodes = { failed: 1, wrongUsage: 2, unreachable: 3 }

/** Builds the bundle in this directory, which must print nothing. Returns the path of its executable. */
const bundleTo = (directory: string) =>
  Effect.sync(() => {
    const script = NodePath.resolve(import.meta.dirname, "../../tools/build/bundle.ts")
    const output = NodeChildProcess.execFileSync(process.execPath, [script, directory], { encoding: "utf8" })
    assert.strictEqual(output, "")
    return NodePath.join(directory, "effect-raft")
  })

scenario("every command of the bundle works without the sources", () =>
  Effect.gen(function* () {
    const root = yield* temporaryDirectory
    const program = yield* bundleTo(NodePath.join(root, "bundle"))
    // Without this variable, the CLI chooses the place of its compile cache itself.
    const options = { program, env: { NODE_COMPILE_CACHE: "" } }

    /** The commands that the test has run. In the end, these must be all that the CLI has. */
    const triedCommands = new Set<string>()
    const startCommand = (args: ReadonlyArray<string>) => {
      triedCommands.add(args[0]!)
      return start(args, "", options)
    }
    const runCommand = (args: ReadonlyArray<string>) => {
      triedCommands.add(args[0]!)
      return run(args, "", options)
    }
    /** Runs a command that must succeed, with this output and at most warnings on its standard error. */
    const expectSuccess = Effect.fnUntraced(function* (args: ReadonlyArray<string>, output: RegExp) {
      const { code, stderr, stdout } = yield* runCommand(args)
      assert.strictEqual(code, 0, `${args.join(" ")}: ${stderr}`)
      assert.match(stderr, /^(WARNING: .*\n)*$/)
      assert.match(stdout, output)
    })
    const expectFailure = Effect.fnUntraced(function* (
      args: ReadonlyArray<string>,
      expectedCode: number,
      message: string
    ) {
      const { code, stderr } = yield* runCommand(args)
      expect([code, stderr]).toEqual([expectedCode, expect.stringContaining(message)])
    })

    // Start three nodes with TLS, so that the commands below use HTTPS.
    const ca = new Authority()
    const tlsFlagsFor = (name: string) => {
      const { caFile, certFile, keyFile } = ca.issue(root, { name })
      return ["--tls-cert", certFile, "--tls-key", keyFile, "--tls-ca", caFile]
    }
    const specs = yield* Serving.nodeSpecs(3)
    const nodes = yield* Effect.forEach(specs, ({ etcdPort, flags, id }) =>
      startCommand(["serve", ...flags, "--etcd", `127.0.0.1:${etcdPort}`, ...tlsFlagsFor(id)])
    )
    yield* Effect.forEach(nodes, (node, index) =>
      node.waitForOutput(new RegExp(`^node n${index + 1} ready: https:`, "m"))
    )
    const endpoints = specs.map(({ url }) => url.replace("http:", "https:")).join(",")
    const clientFlags = ["--endpoint", endpoints, ...tlsFlagsFor("client")]

    // The commands of the key-value store. They leave one key, `k`.
    yield* expectSuccess(["put", "k", "v", ...clientFlags, "--timeout", "30000"], /^revision \d+\n$/)
    yield* expectSuccess(["get", "k", ...clientFlags], /^v$/)
    yield* expectSuccess(["put", "new", "w", ...clientFlags], /^revision \d+\n$/)
    yield* expectSuccess(["delete", "new", ...clientFlags], /^/)
    yield* expectSuccess(["lock", "name", ...clientFlags, "--", "echo", "done"], /^done\n$/)
    const watch = yield* startCommand(["watch", "k", "--after", "0", ...clientFlags])
    yield* watch.waitForOutput(/put\tk\tv\n/)
    watch.kill("SIGTERM")
    expect(yield* watch.ended).toBe(0)

    // The commands that operate a running cluster.
    yield* expectSuccess(["status", ...clientFlags], /n1 [^]* Leader [^]*n3 /)
    yield* expectSuccess(["member", "list", ...clientFlags], /^n3 +voter /m)
    yield* expectSuccess(["schedule", "list", ...clientFlags], /^ID +MACHINE /)
    yield* expectSuccess(["call", "Revision", ...clientFlags], /^\d+\n$/)
    // The nodes run only the key-value store, so these two have no state machine to work on.
    yield* expectFailure(
      ["machine", "remove", "app/Other", "--force", ...clientFlags],
      exitCodes.wrongUsage,
      "no state machine app/Other"
    )
    yield* expectFailure(["sql", "SELECT 1", ...clientFlags], exitCodes.wrongUsage, "no SQL machine")
    yield* expectSuccess(["transfer", ...clientFlags], /^n\d is the leader\n$/)
    yield* expectSuccess(["snapshot", "n1", ...clientFlags], /index \d+/)
    const backup = NodePath.join(root, "backup")
    yield* expectSuccess(["backup", backup, ...clientFlags], /^as of: index \d+/m)
    // n1 serves etcd's API, so it can stand in for an etcd.
    const etcdFlags = ["--from-etcd", `https://127.0.0.1:${specs[0]!.etcdPort}`, ...tlsFlagsFor("client")]
    const imported = yield* runCommand(["import", ...etcdFlags, `${backup}.etcd`])
    expect(imported.stdout).toMatch(/^imported: 1 keys/)

    // Stop the cluster, for the commands that work on a data directory or a backup.
    for (const node of nodes) node.kill("SIGTERM")
    expect(yield* Effect.forEach(nodes, ({ ended }) => ended)).toEqual([0, 0, 0])
    const { directory, peerPort } = specs[0]!
    const address = `127.0.0.1:${peerPort}`
    yield* expectSuccess(["inspect", directory], /node n1 of cluster effect-raft/)
    // The backup has no SQL machine, so it cannot become a SQLite file.
    yield* expectFailure(
      ["inspect", backup, "--sqlite", `${backup}.db`],
      exitCodes.failed,
      "another kind of state machine"
    )
    yield* expectSuccess(
      ["recover", "--directory", directory, "--address", address, "--dry-run"],
      /^dry run: /
    )
    // `serve` cannot run the state machine of workflows, so this command only tries the stopped node's
    // address.
    yield* expectFailure(
      ["workflows", "list", "-e", `raft://${address}`, "--timeout", "100"],
      exitCodes.unreachable,
      "No node accepted the request"
    )
    const restoreFlags = ["--directory", NodePath.join(root, "restored"), "--node-id", "n1"]
    yield* expectSuccess(
      ["restore", backup, ...restoreFlags, "--member", `n1=${address}`],
      /node n1 of cluster/
    )

    // Export the state from an application's archive. The CLI imports the application's module for that,
    // which has other copies of the core and of Effect than the bundle.
    const archiveUrl = yield* ArchivedApp.createArchive(root)
    const exportArgs = [archiveUrl, `${backup}.export`, "--module", ArchivedApp.modulePath]
    yield* expectSuccess(["archive", "export", ...exportArgs, "--at", "latest"], /^replayed: [1-9]/m)

    // `up` starts a local cluster, here with one node.
    const basePort = yield* Effect.orDie(Ports.reserve((from) => ClusterPlan.portsFrom(from, 1)))
    const upFlags = [
      "--directory",
      NodePath.join(root, "up"),
      "--base-port",
      String(basePort),
      "--nodes",
      "1"
    ]
    const up = yield* startCommand(["up", ...upFlags])
    yield* up.waitForOutput(/^n1 .*leader n1 /m)
    up.kill("SIGINT")
    expect(yield* up.ended).toBe(0)

    // `learn` serves a page whose files must be in the bundle.
    const learn = yield* startCommand(["learn", "--port", "0"])
    const [, pageUrl] = yield* learn.waitForOutput(/^(http:\S+) /m)
    expect((yield* Http.request("GET", `${pageUrl}/`)).text).toContain("<title>Learn Raft</title>")
    expect((yield* Http.request("GET", `${pageUrl}/learn.js`)).status).toBe(200)
    learn.kill("SIGINT")
    expect(yield* learn.ended).toBe(0)

    // `init` finds its template, and then fails because `root` has no packed packages. `packed.e2e.test.ts`
    // tests the rest of it.
    yield* expectFailure(
      ["init", NodePath.join(root, "shop"), "--packages", root],
      exitCodes.failed,
      "run `pnpm packages`"
    )
    // Without archives, the project needs a published version, and `init` names the way out.
    yield* expectSuccess(["init", NodePath.join(root, "shop")], /fails with 404[^]*--packages/)

    // `chaos` starts nodes of its own, and `sim` starts worker threads.
    yield* expectSuccess(
      ["chaos", "--nodes", "3", "--duration", "1s", "--faults", "transfer"],
      /^linearizable: /m
    )
    yield* expectSuccess(["sim", "--runs", "2", "--jobs", "2", "--duration", "1s"], /./)

    // If this fails, a new command needs a step above.
    const allCommands = (yield* Cli.load([])).map(({ name }) => name)
    expect([...triedCommands].toSorted()).toEqual(allCommands.toSorted())

    // The CLI has not put its compile cache outside of the bundle, and a new bundle can replace the used one.
    expect(NodeFs.readdirSync(root)).not.toContain("node_modules")
    yield* bundleTo(NodePath.join(root, "bundle"))
  })
)
