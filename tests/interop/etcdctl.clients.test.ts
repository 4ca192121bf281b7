/**
 * Runs the commands of real etcdctl 3.5 against our key-value store, and checks what they print. Each test
 * starts three nodes as real processes. Because that is slow, a test goes through a whole group of commands.
 */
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

/** Parses the output of `get -w json`. It has no `count` if no key was found. */
const parseRange = (json: string) => JSON.parse(json) as { header: { revision: number }; count?: number }

/**
 * Functions that run etcdctl with these endpoints. In each, `line` has the arguments, separated by spaces,
 * and `input` is the standard input.
 */
const etcdctlAt = (endpoints: string) => {
  const argsOf = (line: string) => [
    ...[`--endpoints=${endpoints}`, "--command-timeout=30s", "--dial-timeout=30s"],
    ...line.split(" ")
  ]
  const run = (line: string, input?: string) => Programs.run("etcdctl", argsOf(line), input)
  const prints = (line: string, expected: string | RegExp, input?: string) =>
    Effect.map(run(line, input), (output) => {
      const text = output.trim().replaceAll(/\s+/g, " ")
      if (typeof expected === "string") expect(text, line).toBe(expected)
      else expect(text, line).toMatch(expected)
    })
  return {
    /** Runs a command, which must succeed, and returns its output. */
    run,
    /**
     * Expects a command to succeed with this output, in which each run of white space counts as one space.
     */
    prints,
    /** Expects a command to fail with an error that contains this text. */
    fails: (line: string, expected: string) =>
      Effect.map(Effect.flip(run(line)), (error) => expect(error).toContain(expected)),
    /** Starts a command that keeps running, such as `watch`. */
    start: (line: string) => Programs.start("etcdctl", argsOf(line)),
    /** The store's current revision, which is in the header of any read. */
    currentRevision: Effect.map(run("get x -w json"), (json) => parseRange(json).header.revision),
    /**
     * Waits until exactly `count` keys have this prefix. A lock or an election has one key for its holder,
     * and one for each waiter.
     */
    awaitKeyCount: (prefix: string, count: number) =>
      eventually(run(`get --prefix ${prefix} -w json`), (json) => (parseRange(json).count ?? 0) === count),
    /** The id of the member with this name. A line of `member list` begins with "ID, STATUS, NAME,". */
    memberIdOf: (name: string) =>
      Effect.map(run("member list"), (list) => new RegExp(`^\\w+(?=, \\w+, ${name},)`, "m").exec(list)![0])
  }
}

scenario(
  "etcdctl's commands for keys, transactions, watches, compaction, leases, elections and mirroring work",
  () =>
    Effect.gen(function* () {
      const { endpoints } = yield* Store.start
      const { fails, awaitKeyCount, prints, currentRevision, run, start } = etcdctlAt(endpoints)
      yield* prints("version", /^etcdctl version: 3\.5/)

      // Write and read keys.
      yield* prints("put a/1 one", "OK")
      const firstRevision = yield* currentRevision
      yield* prints("put a/2 two", "OK")
      yield* prints("put a/1 uno --prev-kv", "OK a/1 one")
      yield* prints("get --prefix a/", "a/1 uno a/2 two")
      yield* prints(`get a/1 --rev ${firstRevision}`, "a/1 one")
      yield* prints("get --prefix a/ --sort-by MODIFY --order ASCEND --limit 1", "a/2 two")
      yield* prints("get a --from-key --count-only -w fields", /"Count" : 2/)
      // A serializable read may come from a node that lags behind.
      yield* eventually(run("get a/2 --consistency s --keys-only"), (text) => text.trim() === "a/2")

      // Run a transaction twice. Empty lines separate its condition and its two branches. The first run
      // changes the value, so the condition is false in the second.
      const txn = 'value("a/1") = "uno"\n\nput a/1 eins\nget a/2\n\nput a/3 three\n\n'
      yield* prints("txn", "SUCCESS OK a/2 two", txn)
      yield* prints("txn", "FAILURE OK", txn)

      // Delete the keys, and watch the past changes of one. Each event shows the previous value before the
      // new one.
      yield* prints("del --prefix a/ --prev-kv", "3 a/1 eins a/2 two a/3 three")
      const watch = yield* start(`watch a/1 --rev ${firstRevision} --prev-kv`)
      yield* watch.waitForOutput(/DELETE\na\/1\neins\na\/1\n/)
      expect(watch.stdout().replaceAll("\n", " ")).toMatch(
        /^PUT a\/1 one PUT a\/1 one a\/1 uno PUT a\/1 uno a\/1 eins DELETE/
      )

      // After a compaction, the earlier revisions are gone.
      const compactedRevision = yield* currentRevision
      yield* prints(`compaction ${compactedRevision} --physical`, `compacted revision ${compactedRevision}`)
      yield* fails(`get a/1 --rev ${firstRevision}`, "required revision has been compacted")
      yield* fails(`watch a/1 --rev ${firstRevision}`, "required revision has been compacted")
      yield* fails(`compaction ${compactedRevision + 1000}`, "required revision is a future revision")

      // Use a lease, and revoke it, which deletes its key. `lease grant` prints "lease ID granted …".
      const grantLease = (ttlSeconds: number) =>
        Effect.map(run(`lease grant ${ttlSeconds}`), (text) => text.split(" ")[1]!)
      const lease = yield* grantLease(600)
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

      // Let another lease expire.
      const shortLease = yield* grantLease(1)
      yield* eventually(run(`lease timetolive ${shortLease}`), (text) => text.includes("already expired"))

      // In the election "e", the second candidate wins only after the first has resigned.
      const observer = yield* start("elect --listen e")
      const leader = yield* start("elect e first")
      yield* observer.waitForOutput(/first/)
      const candidate = yield* start("elect e second")
      yield* awaitKeyCount("e/", 2)
      expect(candidate.stdout()).toBe("")
      leader.kill("SIGINT")
      yield* candidate.waitForOutput(/second/)
      yield* observer.waitForOutput(/first[^]*second/)

      // Mirror a prefix to real etcd: first the existing key, and then a later write and a deletion.
      const mirrorUrl = yield* Programs.startEtcd
      const atMirror = etcdctlAt(mirrorUrl)
      yield* run("put m/1 before")
      yield* start(`make-mirror --prefix m/ ${mirrorUrl}`)
      yield* atMirror.awaitKeyCount("m/", 1)
      yield* run("put m/2 after")
      yield* run("del m/1")
      yield* eventually(atMirror.run("get --prefix m/"), (text) => text === "m/2\nafter\n")
    })
)

scenario("etcdctl inspects the cluster, moves its leader and changes its members", () =>
  Effect.gen(function* () {
    const store = yield* Store.start
    const { fails, memberIdOf, prints, run } = etcdctlAt(store.endpoints)
    const oldLeader = yield* store.leader
    const newLeader = store.nodes.find((node) => node !== oldLeader)!

    // Inspect and maintain the cluster. A member's last column says whether it is a learner. In the status,
    // "true, false" means that the node is the leader, and not a learner.
    yield* prints("member list", /^(\w+, started, n\d, http:\S+, http:\S+, false ?){3}$/)
    yield* prints(
      "endpoint status --cluster",
      new RegExp(`${oldLeader.url}, \\w+, 3\\.5\\.\\d+, \\d+ B, true, false`)
    )
    const health: unknown = JSON.parse(yield* run("endpoint health --cluster -w json"))
    expect(health).toMatchObject([{ health: true }, { health: true }, { health: true }])
    yield* prints("alarm list", "")
    yield* prints("alarm disarm", "")
    yield* prints("defrag --cluster", /^(Finished defragmenting etcd member\S+ ?){3}$/)

    // Two commands are not implemented. Their errors say what to use instead.
    yield* fails("endpoint hashkv", "effect-raft backup")
    yield* etcdctlAt(oldLeader.url).fails(
      `snapshot save ${oldLeader.spec.directory}.db`,
      "effect-raft backup"
    )

    // Move the leadership.
    yield* prints(`move-leader ${yield* memberIdOf(newLeader.spec.id)}`, /^Leadership transferred/)
    expect((yield* store.leader).url).toBe(newLeader.url)

    // The changes of members go to the old leader, which is now a follower and has to forward them.
    const follower = etcdctlAt(oldLeader.url)
    // The new node n4 starts at one set of ports, and later moves to another. It keeps its directory.
    const [firstSpec] = yield* Serving.nodeSpecs(1)
    const [movedSpec] = yield* Serving.nodeSpecs(1)
    const startN4At = (spec: Serving.NodeSpec) =>
      Store.serve({
        ...spec,
        id: "n4",
        flags: [
          ...["--node-id", "n4", "--join", "--directory", firstSpec!.directory],
          ...["--listen", `127.0.0.1:${spec.peerPort}`, "--http", `127.0.0.1:${spec.httpPort}`]
        ]
      })

    // Add n4 as a learner. Unlike in etcd, its URL must contain its node id.
    yield* follower.fails(`member add n4 --peer-urls http://127.0.0.1:${firstSpec!.peerPort}`, "http://n4@")
    yield* follower.prints(
      `member add n4 --learner --peer-urls http://n4@127.0.0.1:${firstSpec!.peerPort}`,
      /^Member +\w+ added/
    )

    // It can be promoted only once it runs, and the leader has heard from it.
    const id = yield* memberIdOf("n4")
    yield* follower.fails(`member promote ${id}`, "can only promote a learner member which is in sync")
    const n4 = yield* startN4At(firstSpec!)
    yield* Http.awaitReplicating(firstSpec!.url)
    yield* follower.run(`member promote ${id}`)
    yield* prints("member list", new RegExp(`n4, \\S+, ${Programs.etcdUrlOf(firstSpec!)}, false`))

    // Move it to the other ports, where it must get new writes.
    n4.kill("SIGTERM")
    yield* n4.ended
    yield* follower.prints(
      `member update ${id} --peer-urls http://127.0.0.1:${movedSpec!.peerPort}`,
      /updated/
    )
    yield* startN4At(movedSpec!)
    yield* run("put moved yes")
    yield* eventually(
      etcdctlAt(Programs.etcdUrlOf(movedSpec!)).run("get moved"),
      (text) => text === "moved\nyes\n"
    )

    // Remove it.
    yield* follower.prints(`member remove ${id}`, /removed/)
    yield* follower.fails(`member remove ${id}`, "member not found")
    expect(yield* run("member list")).not.toContain("n4")
  })
)

scenario("etcdctl manages users and roles, and a user gets only the permitted keys", () =>
  Effect.gen(function* () {
    const { endpoints } = yield* Store.start
    const { fails, prints, start } = etcdctlAt(endpoints)
    const asRoot = "--user root:secret"
    const asReader = "--user reader:second"

    // Create the users, and enable authentication. The reader's password changes from "first" to "second",
    // and its role may only read the keys under app/.
    yield* fails("auth enable", "root user does not exist")
    yield* prints("user add root:secret", "User root created")
    yield* prints("user add reader:first", "User reader created")
    yield* prints("user add keyless --no-password", "User keyless created")
    yield* prints("user passwd reader --interactive=false", "Password updated", "second\n")
    yield* prints("role add apps", "Role apps created")
    yield* prints("role grant-permission apps read app/ --prefix", "Role apps updated")
    yield* prints("user grant-role reader apps", "Role apps is granted to user reader")
    yield* prints("auth enable", "Authentication Enabled")

    // Root may write, and may list the users and roles.
    yield* prints(`${asRoot} put app/a one`, "OK")
    yield* prints(`${asRoot} auth status`, /^Authentication Status: true/)
    yield* prints(`${asRoot} user list`, "keyless reader root")
    yield* prints(`${asRoot} user get reader`, "User: reader Roles: apps")
    yield* prints(`${asRoot} role list`, "apps root")
    yield* prints(`${asRoot} role get apps`, "Role apps KV Read: [app/, app0) (prefix app/) KV Write:")

    // A client needs the current password, and may then do only what its role permits.
    yield* fails("get app/a", "user name is empty")
    yield* fails("--user reader:first get app/a", "authentication failed")
    yield* prints(`${asReader} get --prefix app/`, "app/a one")
    yield* fails(`${asReader} get other`, "permission denied")
    yield* fails(`${asReader} put app/a two`, "permission denied")
    yield* fails(`${asReader} user list`, "permission denied")

    // Revoking the permission cancels an open watch.
    const watch = yield* start(`${asReader} watch app/a --rev 1`)
    yield* watch.waitForOutput(/one/)
    yield* prints(`${asRoot} role revoke-permission apps app/ --prefix`, /is revoked from role apps$/)
    expect(yield* watch.ended).not.toBe(0)
    expect(watch.stderr()).toContain("watch is canceled by the server")

    // Remove the role and the user, and disable authentication.
    yield* prints(`${asRoot} user revoke-role reader apps`, "Role apps is revoked from user reader")
    yield* prints(`${asRoot} role delete apps`, "Role apps deleted")
    yield* prints(`${asRoot} user delete reader`, "User reader deleted")
    yield* prints(`${asRoot} auth disable`, "Authentication Disabled")
    yield* prints("get app/a", "app/a one")
  })
)

scenario("`etcdctl lock` and `effect-raft lock` wait for each other when they ask for the same lock", () =>
  Effect.gen(function* () {
    const { endpoints, nodes } = yield* Store.start
    const { awaitKeyCount, start } = etcdctlAt(endpoints)
    const ourLockCommand = ["lock", "--endpoint", nodes[0]!.spec.url, "--ttl", "60"]

    // While etcdctl holds the lock "m", our CLI does not get it. etcdctl prints its key once it has the lock.
    const first = yield* start("lock --ttl 60 m")
    yield* first.waitForOutput(/^m\//)
    const refused = yield* Command.run([...ourLockCommand, "--wait", "0", "m", "--", "echo", "inside"])
    expect(refused.code).not.toBe(0)
    expect(refused.stdout).toBe("")

    // Two more queue up. Our CLI will hold the lock for as long as a file exists. After it comes another
    // etcdctl, whose command fails if that file is still there.
    const holdFile = join(yield* Command.temporaryDirectory, "hold")
    writeFileSync(holdFile, "")
    const removeHoldFile = Effect.sync(() => rmSync(holdFile, { force: true }))
    const script = `echo inside; while [ -e ${holdFile} ]; do sleep 0.1; done`
    const second = yield* Command.start([...ourLockCommand, "m", "--", "sh", "-c", script])
    yield* Effect.addFinalizer(() => removeHoldFile)
    yield* awaitKeyCount("m/", 2)
    const third = yield* start(`lock --ttl 60 m -- test ! -e ${holdFile}`)
    yield* awaitKeyCount("m/", 3)
    expect(second.stdout()).toBe("")

    // The lock passes from etcdctl to our CLI, and only after that to the other etcdctl.
    first.kill("SIGINT")
    yield* second.waitForOutput(/inside/)
    yield* awaitKeyCount("m/", 2)
    yield* removeHoldFile
    expect([yield* second.ended, yield* third.ended]).toEqual([0, 0])
  })
)

scenario(
  "a watch and a waiter for a lock survive their node's restart, although the revisions at which they began are compacted",
  () =>
    Effect.gen(function* () {
      const store = yield* Store.start
      const leader = yield* store.leader
      const follower = store.nodes.find((node) => node !== leader)!
      const atLeader = etcdctlAt(leader.url)
      const atFollower = etcdctlAt(follower.url)

      // Connect a watch to the follower, and also a client that waits for a lock, for which it uses a watch
      // too.
      yield* atLeader.run("put config/a 1")
      const startRevision = yield* atLeader.currentRevision
      const watch = yield* atFollower.start(`watch --prefix config/ --rev ${startRevision}`)
      yield* watch.waitForOutput(/config\/a/)
      const holder = yield* atLeader.start("lock --ttl 600 m")
      yield* holder.waitForOutput(/^m\//)
      const waiter = yield* atFollower.start("lock --ttl 600 m -- echo inside")
      yield* atLeader.awaitKeyCount("m/", 2)

      // Write as many bytes to other keys as the nodes' change history holds, so that it drops the start
      // revision.
      const changes = Programs.isShort ? 20_000 : 200_000
      yield* Store.writeNoise(leader.client, changes, Math.ceil(Store.historyBytes / changes))
      yield* atFollower.fails(`get --prefix noise/ --rev ${startRevision}`, "compacted")

      // The watch resumes after a restart of the follower, and gets the write that it has missed exactly
      // once.
      yield* follower.kill
      yield* atLeader.run("put config/b 2")
      yield* follower.restart
      yield* watch.waitForOutput(/config\/b\n2\n/)
      expect(watch.stdout().replaceAll(/progress notify.*\n/g, "")).toBe(
        "PUT\nconfig/a\n1\nPUT\nconfig/b\n2\n"
      )

      // Each client reconnects after its own backoff, so wait until the follower has both watches again. The
      // lock must not be released earlier: without the change history, the waiter can resume only while the
      // key that it watches is unchanged.
      yield* eventually(Http.request("GET", `${follower.spec.url}/metrics`), ({ text }) =>
        /^kv_watches\{.*\} 2$/m.test(text)
      )
      expect(waiter.stdout()).toBe("")
      holder.kill("SIGINT")
      yield* waiter.waitForOutput(/inside/)
    })
)

/** The lines with results in the output of `etcdctl check`. */
const resultsOf = (output: string) => output.match(/(PASS|FAIL|Slowest|Stddev).*/g)?.join("\n")

// `check datascale` measures the memory of only one endpoint. It ends by deleting 10,000 long keys in one
// request. That blocks all nodes at once, and on a busy core for longer than the election timeout. A node
// must not mistake its own pause for the failure of another node.
scenario("`etcdctl check datascale` passes with the default timeouts, and removes its keys", () =>
  Effect.gen(function* () {
    const specs = yield* Serving.nodeSpecsWithDefaults(3)
    yield* Effect.forEach(specs, Store.serve, { concurrency: "unbounded" })
    const url = Programs.etcdUrlOf(specs[0]!)
    const client = yield* Programs.connect(url)
    yield* eventually(client.call("Range", { key: Uint8Array.of(0) }))

    const { awaitKeyCount, run } = etcdctlAt(url)
    const memory = resultsOf(yield* run("check datascale --auto-compact --auto-defrag"))
    expect(memory).toContain("PASS")
    yield* Console.log(memory)
    yield* awaitKeyCount("/etcdctl-check", 0)
  })
)

// `check perf` takes a minute, so it runs only with a `TEST_SCALE` above 1. It fails on a slow host, so the
// test ignores its exit code and reads its output.
if (!Programs.isShort)
  scenario("`etcdctl check perf` reports a throughput without too many errors, and removes its keys", () =>
    Effect.gen(function* () {
      const { endpoints } = yield* Store.start
      const { awaitKeyCount, run } = etcdctlAt(endpoints)
      const speed = resultsOf(yield* Effect.catch(run("check perf"), Effect.succeed))
      expect(speed).toContain("Throughput")
      expect(speed).not.toContain("too many errors")
      yield* Console.log(speed)
      yield* awaitKeyCount("/etcdctl-check", 0)
    })
  )
