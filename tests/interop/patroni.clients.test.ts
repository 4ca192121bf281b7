/** Patroni elects the primary of two PostgreSQL servers through the JSON gateway. */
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

/** In seconds. Patroni accepts no shorter ttl. */
const dcs = { ttl: 20, loop_wait: 1, retry_timeout: 9 }

const startPatroni = Effect.fnUntraced(function* (name: string, hosts: ReadonlyArray<string>) {
  const directory = yield* Command.temporaryDirectory
  const port = yield* Ports.reserve((base) => [base, base + 1])
  const [api, database] = [`127.0.0.1:${port}`, `127.0.0.1:${port + 1}`]
  const config = join(directory, "patroni.yml")
  const settings = {
    scope: "demo",
    name,
    restapi: { listen: api, connect_address: api },
    etcd3: { hosts },
    bootstrap: { dcs, initdb: ["no-sync", { locale: "C" }] },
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
  writeFileSync(config, JSON.stringify(settings))
  // PostgreSQL refuses to run as root.
  if (Programs.isRoot) yield* Programs.run("chown", ["-R", "nobody", directory])
  const user = Programs.isRoot ? ["setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups"] : []
  const running = yield* Programs.start("env", [
    "-C",
    directory,
    `HOME=${directory}`,
    ...user,
    Programs.find("patroni"),
    config
  ])

  // PostgreSQL outlives Patroni, and keeps its output open.
  const kill = Effect.suspend(() => {
    running.kill("SIGKILL")
    const pidFile = join(directory, "data", "postmaster.pid")
    if (existsSync(pidFile)) process.kill(Number.parseInt(readFileSync(pidFile, "utf8")), "SIGQUIT")
    return running.ended
  })
  yield* Effect.addFinalizer(() => kill)
  const status = (role: string) => Effect.tryPromise(() => fetch(`http://${api}/${role}`, { method: "HEAD" }))
  return {
    kill,
    log: running.stderr,
    becomes: (role: "primary" | "replica") => eventually(status(role), ({ ok }) => ok),
    patronictl: (line: string) => Programs.run("patronictl", ["-c", config, ...line.split(" ")]),
    sql: (query: string) => Programs.run("psql", [`postgresql://postgres@${database}`, "-XAtc", query])
  }
})

Command.scenario(
  "Patroni keeps its primary when the store's leader is killed, switches over, and fails over",
  () =>
    Effect.gen(function* () {
      const store = yield* Store.start
      const leader = yield* store.leader
      const hosts = store.nodes.map(({ url }) => new URL(url).host)
      const first = yield* startPatroni("first", hosts)
      yield* first.becomes("primary")
      const second = yield* startPatroni("second", hosts)
      yield* second.becomes("replica")
      yield* first.sql("create table t as select 1 n")
      expect(yield* first.patronictl("list")).toMatch(/first.*Leader[^]*second.*Replica/)

      // Each cycle takes `loop_wait`, so the long form outlasts the lease that the killed leader had renewed.
      const cycles = Effect.sync(() => first.log().split("the leader with the lock").length)
      yield* leader.kill
      const goal = (yield* cycles) + (Programs.isShort ? 5 : dcs.ttl + 5)
      yield* eventually(cycles, (count) => count >= goal)
      expect(first.log()).not.toMatch(/demot/i)
      expect(second.log()).not.toMatch(/promot/i)
      yield* leader.restart

      expect(yield* first.patronictl("switchover --candidate second --force")).toContain(
        "Successfully switched"
      )
      yield* second.becomes("primary")
      yield* first.becomes("replica")
      yield* second.sql("insert into t values (2)")
      yield* eventually(first.sql("select sum(n) from t"), (sum) => sum === "3\n")

      yield* second.kill
      const start = Date.now()
      yield* first.becomes("primary")
      yield* Console.log(`failover after ${Date.now() - start} ms, with a ttl of ${dcs.ttl} s`)
      yield* eventually(first.sql("insert into t values (3)"))
      expect(yield* first.sql("select sum(n) from t")).toBe("6\n")
    }),
  600_000
)
