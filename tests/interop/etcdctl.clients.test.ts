/** The commands of etcdctl 3.5, on three nodes. */
import { expect } from "@effect/vitest"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import { rmSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import * as Command from "../support/Command.ts"
import { scenario } from "../support/Command.ts"
import * as Http from "../support/Http.ts"
import * as Serving from "../support/Serving.ts"
import * as Programs from "./Programs.ts"
import { eventually } from "./Programs.ts"
import * as Store from "./Store.ts"

const rangeOf = (json: string) => JSON.parse(json) as { header: { revision: number }; count?: number }

const etcdctlAt = (endpoints: string) => {
  const argsOf = (line: string) => [
    ...[`--endpoints=${endpoints}`, "--command-timeout=30s", "--dial-timeout=30s"],
    ...line.split(" ")
  ]
  const run = (line: string, input?: string) => Programs.run("etcdctl", argsOf(line), input)
  /** Checks the output, with all white space as single spaces. */
  const prints = (line: string, expected: string | RegExp, input?: string) =>
    Effect.map(run(line, input), (output) => {
      const text = output.trim().replaceAll(/\s+/g, " ")
      if (typeof expected === "string") expect(text, line).toBe(expected)
      else expect(text, line).toMatch(expected)
    })
  return {
    run,
    prints,
    fails: (line: string, expected: string) =>
      Effect.map(Effect.flip(run(line)), (error) => expect(error).toContain(expected)),
    start: (line: string) => Programs.start("etcdctl", argsOf(line)),
    revision: Effect.map(run("get x -w json"), (json) => rangeOf(json).header.revision),
    holds: (prefix: string, count: number) =>
      eventually(run(`get --prefix ${prefix} -w json`), (json) => (rangeOf(json).count ?? 0) === count),
    idOf: (name: string) =>
      Effect.map(run("member list"), (list) => new RegExp(`^\\w+(?=, \\w+, ${name},)`, "m").exec(list)![0])
  }
}

scenario("etcdctl reads, writes, watches and compacts keys, with leases, elections and a mirror", () =>
  Effect.gen(function* () {
    const { endpoints } = yield* Store.start
    const { fails, holds, prints, revision, run, start } = etcdctlAt(endpoints)
    yield* prints("version", /^etcdctl version: 3\.5/)
    yield* prints("put a/1 one", "OK")
    const first = yield* revision
    yield* prints("put a/2 two", "OK")
    yield* prints("put a/1 uno --prev-kv", "OK a/1 one")
    yield* prints("get --prefix a/", "a/1 uno a/2 two")
    yield* prints(`get a/1 --rev ${first}`, "a/1 one")
    yield* prints("get --prefix a/ --sort-by MODIFY --order ASCEND --limit 1", "a/2 two")
    yield* prints("get a --from-key --count-only -w fields", /"Count" : 2/)
    yield* eventually(run("get a/2 --consistency s --keys-only"), (text) => text.trim() === "a/2")
    const txn = 'value("a/1") = "uno"\n\nput a/1 eins\nget a/2\n\nput a/3 three\n\n'
    yield* prints("txn", "SUCCESS OK a/2 two", txn)
    yield* prints("txn", "FAILURE OK", txn)
    yield* prints("del --prefix a/ --prev-kv", "3 a/1 eins a/2 two a/3 three")
    const history = yield* start(`watch a/1 --rev ${first} --prev-kv`)
    yield* history.waitForOutput(/DELETE\na\/1\neins\na\/1\n/)
    expect(history.stdout().replaceAll("\n", " ")).toMatch(
      /^PUT a\/1 one PUT a\/1 one a\/1 uno PUT a\/1 uno a\/1 eins DELETE/
    )

    const floor = yield* revision
    yield* prints(`compaction ${floor} --physical`, `compacted revision ${floor}`)
    yield* fails(`get a/1 --rev ${first}`, "required revision has been compacted")
    yield* fails(`watch a/1 --rev ${first}`, "required revision has been compacted")
    yield* fails(`compaction ${floor + 1000}`, "required revision is a future revision")

    const grant = (ttl: number) => Effect.map(run(`lease grant ${ttl}`), (text) => text.split(" ")[1]!)
    const lease = yield* grant(600)
    yield* prints(`put l one --lease ${lease}`, "OK")
    yield* prints("put l two --ignore-lease", "OK")
    yield* prints(
      `lease timetolive ${lease} --keys`,
      /TTL\(600s\), remaining\(\d+s\), attached keys\(\[l\]\)/
    )
    yield* prints(`lease keep-alive --once ${lease}`, `lease ${lease} keepalived with TTL(600)`)
    yield* prints("lease list", `found 1 leases ${lease}`)
    yield* prints(`lease revoke ${lease}`, `lease ${lease} revoked`)
    yield* prints("get l", "")
    yield* eventually(run(`lease timetolive ${yield* grant(1)}`), (text) => text.includes("already expired"))

    const observer = yield* start("elect --listen e")
    const leader = yield* start("elect e first")
    yield* observer.waitForOutput(/first/)
    const candidate = yield* start("elect e second")
    yield* holds("e/", 2)
    expect(candidate.stdout()).toBe("")
    leader.kill("SIGINT")
    yield* candidate.waitForOutput(/second/)
    yield* observer.waitForOutput(/first[^]*second/)

    const copy = yield* Programs.startEtcd
    yield* run("put m/1 before")
    yield* start(`make-mirror --prefix m/ ${copy}`)
    yield* etcdctlAt(copy).holds("m/", 1)
    yield* run("put m/2 after")
    yield* run("del m/1")
    yield* eventually(etcdctlAt(copy).run("get --prefix m/"), (text) => text === "m/2\nafter\n")
  })
)

scenario("etcdctl inspects the cluster, moves its leader and changes its members", () =>
  Effect.gen(function* () {
    const store = yield* Store.start
    const { fails, idOf, prints, run } = etcdctlAt(store.endpoints)
    const old = yield* store.leader
    const next = store.nodes.find((node) => node !== old)!
    yield* prints("member list", /^(\w+, started, n\d, http:\S+, http:\S+, false ?){3}$/)
    yield* prints(
      "endpoint status --cluster",
      new RegExp(`${old.url}, \\w+, 3\\.5\\.\\d+, \\d+ B, true, false`)
    )
    const health: unknown = JSON.parse(yield* run("endpoint health --cluster -w json"))
    expect(health).toMatchObject([{ health: true }, { health: true }, { health: true }])
    yield* prints("alarm list", "")
    yield* prints("alarm disarm", "")
    yield* prints("defrag --cluster", /^(Finished defragmenting etcd member\S+ ?){3}$/)
    yield* fails("endpoint hashkv", "effect-raft backup")
    yield* etcdctlAt(old.url).fails(`snapshot save ${old.place.directory}.db`, "effect-raft backup")
    yield* prints(`move-leader ${yield* idOf(next.place.id)}`, /^Leadership transferred/)
    expect((yield* store.leader).url).toBe(next.url)

    // The previous leader forwards each change.
    const follower = etcdctlAt(old.url)
    const [[one], [other]] = [yield* Serving.nodeSpecs(1), yield* Serving.nodeSpecs(1)]
    const joinAt = (place: Serving.NodeSpec) =>
      Store.serve({
        ...place,
        id: "n4",
        flags: [
          ...["--node-id", "n4", "--join", "--directory", one!.directory],
          ...["--listen", `127.0.0.1:${place.peerPort}`, "--http", `127.0.0.1:${place.httpPort}`]
        ]
      })
    yield* follower.fails(`member add n4 --peer-urls http://127.0.0.1:${one!.peerPort}`, "http://n4@")
    yield* follower.prints(
      `member add n4 --learner --peer-urls http://n4@127.0.0.1:${one!.peerPort}`,
      /^Member +\w+ added/
    )
    const id = yield* idOf("n4")
    yield* follower.fails(`member promote ${id}`, "can only promote a learner member which is in sync")
    const learner = yield* joinAt(one!)
    yield* Http.awaitReplicating(one!.url)
    yield* follower.run(`member promote ${id}`)
    yield* prints("member list", new RegExp(`n4, \\S+, ${Programs.urlOf(one!)}, false`))

    learner.kill("SIGTERM")
    yield* learner.ended
    yield* follower.prints(`member update ${id} --peer-urls http://127.0.0.1:${other!.peerPort}`, /updated/)
    yield* joinAt(other!)
    yield* run("put moved yes")
    yield* eventually(etcdctlAt(Programs.urlOf(other!)).run("get moved"), (text) => text === "moved\nyes\n")
    yield* follower.prints(`member remove ${id}`, /removed/)
    yield* follower.fails(`member remove ${id}`, "member not found")
    expect(yield* run("member list")).not.toContain("n4")
  })
)

scenario("etcdctl manages users and roles, and a user gets only the permitted keys", () =>
  Effect.gen(function* () {
    const { fails, prints, start } = etcdctlAt((yield* Store.start).endpoints)
    const [root, reader] = ["--user root:secret", "--user reader:second"]
    yield* fails("auth enable", "root user does not exist")
    yield* prints("user add root:secret", "User root created")
    yield* prints("user add reader:first", "User reader created")
    yield* prints("user add keyless --no-password", "User keyless created")
    yield* prints("user passwd reader --interactive=false", "Password updated", "second\n")
    yield* prints("role add apps", "Role apps created")
    yield* prints("role grant-permission apps read app/ --prefix", "Role apps updated")
    yield* prints("user grant-role reader apps", "Role apps is granted to user reader")
    yield* prints("auth enable", "Authentication Enabled")
    yield* prints(`${root} put app/a one`, "OK")
    yield* prints(`${root} auth status`, /^Authentication Status: true/)
    yield* prints(`${root} user list`, "keyless reader root")
    yield* prints(`${root} user get reader`, "User: reader Roles: apps")
    yield* prints(`${root} role list`, "apps root")
    yield* prints(`${root} role get apps`, "Role apps KV Read: [app/, app0) (prefix app/) KV Write:")

    yield* fails("get app/a", "user name is empty")
    yield* fails("--user reader:first get app/a", "authentication failed")
    yield* prints(`${reader} get --prefix app/`, "app/a one")
    yield* fails(`${reader} get other`, "permission denied")
    yield* fails(`${reader} put app/a two`, "permission denied")
    yield* fails(`${reader} user list`, "permission denied")
    const watch = yield* start(`${reader} watch app/a --rev 1`)
    yield* watch.waitForOutput(/one/)
    yield* prints(`${root} role revoke-permission apps app/ --prefix`, /is revoked from role apps$/)
    expect(yield* watch.ended).not.toBe(0)
    expect(watch.stderr()).toContain("watch is canceled by the server")

    yield* prints(`${root} user revoke-role reader apps`, "Role apps is revoked from user reader")
    yield* prints(`${root} role delete apps`, "Role apps deleted")
    yield* prints(`${root} user delete reader`, "User reader deleted")
    yield* prints(`${root} auth disable`, "Authentication Disabled")
    yield* prints("get app/a", "app/a one")
  })
)

scenario("etcdctl lock and effect-raft lock exclude each other", () =>
  Effect.gen(function* () {
    const { endpoints, nodes } = yield* Store.start
    const { holds, start } = etcdctlAt(endpoints)
    const lock = ["lock", "--endpoint", nodes[0]!.place.url, "--ttl", "60"]
    const first = yield* start("lock --ttl 60 m")
    yield* first.waitForOutput(/^m\//)
    const refused = yield* Command.run([...lock, "--wait", "0", "m", "--", "echo", "inside"])
    expect(refused.code).not.toBe(0)
    expect(refused.stdout).toBe("")

    const file = join(yield* Command.temporaryDirectory, "hold")
    writeFileSync(file, "")
    const release = Effect.sync(() => rmSync(file, { force: true }))
    const script = `echo inside; while [ -e ${file} ]; do sleep 0.1; done`
    const second = yield* Command.start([...lock, "m", "--", "sh", "-c", script])
    yield* Effect.addFinalizer(() => release)
    yield* holds("m/", 2)
    const third = yield* start(`lock --ttl 60 m -- test ! -e ${file}`)
    yield* holds("m/", 3)
    expect(second.stdout()).toBe("")
    first.kill("SIGINT")
    yield* second.waitForOutput(/inside/)
    yield* holds("m/", 2)
    yield* release
    expect([yield* second.ended, yield* third.ended]).toEqual([0, 0])
  })
)

scenario(
  "a watch and a waiter for a lock survive a reconnect, after the history has passed their start",
  () =>
    Effect.gen(function* () {
      const store = yield* Store.start
      const leader = yield* store.leader
      const follower = store.nodes.find((node) => node !== leader)!
      const [atLeader, atFollower] = [etcdctlAt(leader.url), etcdctlAt(follower.url)]
      yield* atLeader.run("put config/a 1")
      const begin = yield* atLeader.revision
      const watch = yield* atFollower.start(`watch --prefix config/ --rev ${begin}`)
      yield* watch.waitForOutput(/config\/a/)
      const holder = yield* atLeader.start("lock --ttl 600 m")
      yield* holder.waitForOutput(/^m\//)
      const waiter = yield* atFollower.start("lock --ttl 600 m -- echo inside")
      yield* atLeader.holds("m/", 2)

      const changes = Programs.isShort ? 20_000 : 200_000
      yield* Store.writeNoise(leader.client, changes, Math.ceil(Store.historyBytes / changes))
      yield* atFollower.fails(`get --prefix noise/ --rev ${begin}`, "compacted")
      yield* follower.kill
      yield* atLeader.run("put config/b 2")
      yield* follower.restart
      yield* watch.waitForOutput(/config\/b\n2\n/)
      expect(watch.stdout().replaceAll(/progress notify.*\n/g, "")).toBe(
        "PUT\nconfig/a\n1\nPUT\nconfig/b\n2\n"
      )
      // Each client reconnects after its own backoff. Without history, the waiter can resume only while its
      // key is unchanged.
      yield* eventually(Http.request("GET", `${follower.place.url}/metrics`), ({ text }) =>
        /^kv_watches\{.*\} 2$/m.test(text)
      )
      expect(waiter.stdout()).toBe("")
      holder.kill("SIGINT")
      yield* waiter.waitForOutput(/inside/)
    })
)

const resultsOf = (output: string) => output.match(/(PASS|FAIL|Slowest|Stddev).*/g)?.join("\n")

// The check measures only one endpoint. It ends by deleting 10,000 long keys in one request, which blocks all
// nodes at once, on a busy core for longer than the election timeout. No node may take that for the failure
// of another.
scenario("etcdctl checks the memory of a cluster, and removes its keys", () =>
  Effect.gen(function* () {
    // With the default timeouts.
    const places = yield* Serving.nodeSpecs(3, [])
    yield* Effect.forEach(places, Store.serve, { concurrency: "unbounded" })
    const url = Programs.urlOf(places[0]!)
    const client = yield* Programs.connect(url)
    yield* eventually(client.call("Range", { key: Uint8Array.of(0) }))
    const { holds, run } = etcdctlAt(url)
    const memory = resultsOf(yield* run("check datascale --auto-compact --auto-defrag"))
    expect(memory).toContain("PASS")
    yield* Console.log(memory)
    yield* holds("/etcdctl-check", 0)
  })
)

// The check takes a minute, and judges the speed of the machine.
if (!Programs.isShort)
  scenario("etcdctl checks the speed of a cluster, and removes its keys", () =>
    Effect.gen(function* () {
      const { holds, run } = etcdctlAt((yield* Store.start).endpoints)
      const speed = resultsOf(yield* Effect.catch(run("check perf"), Effect.succeed))
      expect(speed).toContain("Throughput")
      expect(speed).not.toContain("too many errors")
      yield* Console.log(speed)
      yield* holds("/etcdctl-check", 0)
    })
  )
