/**
 * Runs Patroni, which manages the failover of PostgreSQL, with three nodes of the key-value store in place of
 * etcd. Patroni uses etcd's JSON gateway. The nodes, two Patronis and their PostgreSQL servers are real
 * processes.
 *
 * The Patroni of the primary holds a _leader lock_: a key with a lease, which it renews in each cycle of its
 * main loop. If it cannot, it demotes its server, and the other Patroni promotes the replica. A _switchover_
 * is a change of the primary that an operator requests, and a _failover_ is one after a crash.
 */
import { expect } from "@effect/vitest"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import { existsSync, readFileSync, realpathSync, writeFileSync } from "node:fs"
import { dirname, join } from "node:path"
import * as Ports from "@effect-raft/cli/cluster/Ports"
import * as Command from "../support/Command.ts"
import * as Programs from "./Programs.ts"
import { eventually } from "./Programs.ts"
import * as Store from "./Store.ts"

/**
 * Patroni's timing, in seconds. `ttl` is that of the leader lock, and Patroni accepts no shorter one.
 * `loop_wait` is the sleep between two cycles, and `retry_timeout` is how long it retries a call to the
 * store.
 */
const timing = { ttl: 20, loop_wait: 1, retry_timeout: 9 }

/**
 * Starts a Patroni, which starts its own PostgreSQL server. `hosts` are the addresses of the store's nodes.
 */
const startPatroni = Effect.fnUntraced(function* (name: string, hosts: ReadonlyArray<string>) {
  const directory = yield* Command.temporaryDirectory
  const port = yield* Ports.reserve((base) => [base, base + 1])
  const api = `127.0.0.1:${port}`
  const database = `127.0.0.1:${port + 1}`
  const config = join(directory, "patroni.yml")
  const settings = {
    scope: "demo",
    name,
    restapi: { listen: api, connect_address: api },
    etcd3: { hosts },
    bootstrap: { dcs: timing, initdb: ["no-sync", { locale: "C" }] },
    postgresql: {
      listen: database,
      connect_address: database,
      data_dir: join(directory, "data"),
      bin_dir: dirname(realpathSync(Programs.find("postgres"))),
      pgpass: join(directory, "pgpass"),
      pg_hba: ["host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust"],
      authentication: { superuser: { username: "postgres" }, replication: { username: "replicator" } },
      parameters: { unix_socket_directories: "", fsync: "off" }
    }
  }
  // JSON is valid YAML.
  writeFileSync(config, JSON.stringify(settings))

  // PostgreSQL refuses to run as root.
  if (Programs.isRoot) yield* Programs.run("chown", ["-R", "nobody", directory])
  const asNobody = Programs.isRoot ? ["setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups"] : []
  const running = yield* Programs.start("env", [
    "-C",
    directory,
    `HOME=${directory}`,
    ...asNobody,
    Programs.find("patroni"),
    config
  ])

  // PostgreSQL would outlive Patroni and keep its output open, so that `running.ended` would never complete.
  // SIGQUIT makes PostgreSQL stop at once.
  const kill = Effect.suspend(() => {
    running.kill("SIGKILL")
    const pidFile = join(directory, "data", "postmaster.pid")
    if (existsSync(pidFile)) process.kill(Number.parseInt(readFileSync(pidFile, "utf8")), "SIGQUIT")
    return running.ended
  })
  yield* Effect.addFinalizer(() => kill)
  /** Patroni's REST API answers `/primary` or `/replica` with 200 only if its server has that role. */
  const probeRole = (role: string) =>
    Effect.tryPromise(() => fetch(`http://${api}/${role}`, { method: "HEAD" }))
  return {
    kill,
    log: running.stderr,
    awaitRole: (role: "primary" | "replica") => eventually(probeRole(role), ({ ok }) => ok),
    patronictl: (line: string) => Programs.run("patronictl", ["-c", config, ...line.split(" ")]),
    /** Runs a statement on this server, and returns the values without headings. */
    sql: (query: string) => Programs.run("psql", [`postgresql://postgres@${database}`, "-XAtc", query])
  }
})

Command.scenario(
  "Patroni keeps its primary when the store's leader is killed, switches over, and fails over",
  () =>
    Effect.gen(function* () {
      // The first server becomes the primary, and the second its replica.
      const store = yield* Store.start
      const storeLeader = yield* store.leader
      const hosts = store.nodes.map(({ url }) => new URL(url).host)
      const first = yield* startPatroni("first", hosts)
      yield* first.awaitRole("primary")
      const second = yield* startPatroni("second", hosts)
      yield* second.awaitRole("replica")
      yield* first.sql("create table t as select 1 n")
      expect(yield* first.patronictl("list")).toMatch(/first.*Leader[^]*second.*Replica/)

      // Kill the store's leader. Both servers must keep their roles. The primary's Patroni logs "the leader
      // with the lock" once in each cycle, which takes at least a second. So with a TEST_SCALE above 1, the
      // test outlasts the last renewal of the lease that the killed node has handled.
      const countCycles = Effect.sync(() => first.log().split("the leader with the lock").length)
      const cyclesToWait = Programs.isShort ? 5 : timing.ttl + 5
      yield* storeLeader.kill
      const goal = (yield* countCycles) + cyclesToWait
      yield* eventually(countCycles, (count) => count >= goal)
      expect(first.log()).not.toMatch(/demot/i)
      expect(second.log()).not.toMatch(/promot/i)
      yield* storeLeader.restart

      // Switchover: the servers swap their roles, and a new row is replicated in the new direction.
      expect(yield* first.patronictl("switchover --candidate second --force")).toContain(
        "Successfully switched"
      )
      yield* second.awaitRole("primary")
      yield* first.awaitRole("replica")
      yield* second.sql("insert into t values (2)")
      yield* eventually(first.sql("select sum(n) from t"), (sum) => sum === "3\n")

      // Failover: when the lease of the killed primary has expired, the replica takes over, and has all rows.
      yield* second.kill
      const killedMillis = Date.now()
      yield* first.awaitRole("primary")
      yield* Console.log(`failover after ${Date.now() - killedMillis} ms, with a ttl of ${timing.ttl} s`)
      yield* eventually(first.sql("insert into t values (3)"))
      expect(yield* first.sql("select sum(n) from t")).toBe("6\n")
    }),
  600_000
)
