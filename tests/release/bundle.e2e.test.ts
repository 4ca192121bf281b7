/**
 * `pnpm bundle`: every command works without the sources, clients over HTTPS and the simulator's threads
 * included.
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

/** Writes the bundle into this directory, and returns its program. */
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
    const tried = new Set<string>()
    const expectDone = Effect.fnUntraced(function* (
      args: ReadonlyArray<string>,
      output: RegExp,
      input?: string
    ) {
      tried.add(args[0]!)
      const { code, stderr, stdout } = yield* run(args, input, { program })
      assert.strictEqual(code, 0, `${args.join(" ")}: ${stderr}`)
      assert.match(stderr, /^(WARNING: .*\n)*$/)
      assert.match(stdout, output)
    })

    const authority = new Authority()
    const tlsOf = (name: string) => {
      const files = authority.issue(root, { name })
      return [
        ...["--tls-cert", files.certFile],
        ...["--tls-key", files.keyFile],
        ...["--tls-ca", files.caFile]
      ]
    }
    const places = yield* Serving.nodeSpecs(3)
    const nodes = yield* Effect.forEach(places, (place) =>
      start(["serve", ...place.flags, "--etcd", `127.0.0.1:${place.etcdPort}`, ...tlsOf(place.id)], "", {
        program
      })
    )
    yield* Effect.forEach(nodes, (node, at) =>
      node.waitForOutput(new RegExp(`^node n${at + 1} ready: https:`, "m"))
    )
    tried.add("serve")

    const endpoints = places.map(({ url }) => url.replace("http:", "https:")).join(",")
    const client = ["--endpoint", endpoints, ...tlsOf("client")]
    const backup = NodePath.join(root, "backup")
    yield* expectDone(["put", "k", "v", ...client, "--timeout", "30000"], /^revision \d+\n$/)
    yield* expectDone(["get", "k", ...client], /^v$/)
    yield* expectDone(["put", "new", "w", ...client], /^revision \d+\n$/)
    yield* expectDone(["delete", "new", ...client], /^/)
    const echo = ["--", "echo", "done"]
    yield* expectDone(["lock", "name", ...client, ...echo], /^done\n$/)
    const watch = yield* start(["watch", "k", "--after", "0", ...client], "", { program })
    yield* watch.waitForOutput(/put\tk\tv\n/)
    watch.kill("SIGTERM")
    expect(yield* watch.ended).toBe(0)
    tried.add("watch")
    yield* expectDone(["status", ...client], /n1 [^]* Leader [^]*n3 /)
    yield* expectDone(["member", "list", ...client], /^n3 +voter /m)
    yield* expectDone(["schedule", "list", ...client], /^ID +MACHINE /)
    yield* expectDone(["call", "Revision", ...client], /^\d+\n$/)
    const removal = yield* run(["machine", "remove", "app/Other", "--force", ...client], "", { program })
    expect([removal.code, removal.stderr]).toEqual([2, expect.stringContaining("no state machine app/Other")])
    tried.add("machine")
    const sql = yield* run(["sql", "SELECT 1", ...client], "", { program })
    expect([sql.code, sql.stderr]).toEqual([2, expect.stringContaining("no SQL machine")])
    tried.add("sql")
    yield* expectDone(["transfer", ...client], /^n\d is the leader\n$/)
    yield* expectDone(["backup", backup, ...client], /^as of: index \d+/m)
    const etcd = ["--from-etcd", `https://127.0.0.1:${places[0]!.etcdPort}`, ...tlsOf("client")]
    expect((yield* run(["import", ...etcd, `${backup}.etcd`], "", { program })).stdout).toMatch(
      /^imported: 1 keys/
    )
    tried.add("import")

    for (const node of nodes) node.kill("SIGTERM")
    expect(yield* Effect.forEach(nodes, ({ ended }) => ended)).toEqual([0, 0, 0])
    const { directory, peerPort } = places[0]!
    const address = `127.0.0.1:${peerPort}`
    yield* expectDone(["inspect", directory], /node n1 of cluster effect-raft/)
    const converted = yield* run(["inspect", backup, "--sqlite", `${backup}.db`], "", { program })
    expect([converted.code, converted.stderr]).toEqual([
      1,
      expect.stringContaining("another kind of state machine")
    ])
    yield* expectDone(["recover", "--directory", directory, "--address", address, "--dry-run"], /^dry run: /)
    // Nothing listens there any more: `serve` cannot run the state machine of workflows.
    const listed = yield* run(["workflows", "list", "-e", `raft://${address}`, "--timeout", "100"], "", {
      program
    })
    expect([listed.code, listed.stderr]).toEqual([3, expect.stringContaining("No node accepted the request")])
    tried.add("workflows")
    const restored = ["--directory", NodePath.join(root, "restored"), "--node-id", "n1"]
    yield* expectDone(["restore", backup, ...restored, "--member", `n1=${address}`], /node n1 of cluster/)

    // The module has different copies of the core and of Effect than the bundle.
    const exported = [yield* ArchivedApp.fill(root), `${backup}.export`, "--module", ArchivedApp.modulePath]
    yield* expectDone(["archive", "export", ...exported, "--at", "latest"], /^replayed: [1-9]/m)

    const base = yield* Effect.orDie(Ports.reserve((from) => ClusterPlan.portsFrom(from, 1)))
    const upFlags = ["--directory", NodePath.join(root, "up"), "--base-port", String(base), "--nodes", "1"]
    const up = yield* start(["up", ...upFlags], "", { program })
    yield* up.waitForOutput(/^n1 .*leader n1 /m)
    up.kill("SIGINT")
    expect(yield* up.ended).toBe(0)
    tried.add("up")

    const learn = yield* start(["learn", "--port", "0"], "", { program })
    const [, page] = yield* learn.waitForOutput(/^(http:\S+) /m)
    expect((yield* Http.request("GET", `${page}/`)).text).toContain("<title>Learn Raft</title>")
    expect((yield* Http.request("GET", `${page}/learn.js`)).status).toBe(200)
    learn.kill("SIGINT")
    expect(yield* learn.ended).toBe(0)
    tried.add("learn")

    // It finds its template, but has no packages beside it. `packed.e2e.test.ts` has the rest.
    const init = yield* run(["init", NodePath.join(root, "shop"), "--packages", root], "", { program })
    expect([init.code, init.stderr]).toEqual([1, expect.stringContaining("run `pnpm packages`")])
    tried.add("init")

    yield* expectDone(
      ["chaos", "--nodes", "3", "--duration", "1s", "--faults", "transfer"],
      /^linearizable: /m
    )
    yield* expectDone(["sim", "--runs", "2", "--jobs", "2", "--duration", "1s"], /./)

    expect([...tried].toSorted()).toEqual((yield* Cli.load([])).map(({ name }) => name).toSorted())

    // It has written nothing beside itself, and a new bundle can take its place.
    expect(NodeFs.readdirSync(root)).not.toContain("node_modules")
    yield* bundleTo(NodePath.join(root, "bundle"))
  })
)
