/** The shell blocks of the guides to operating, members, repairs, TLS, backups and restores. */
import * as Archive from "@effect-raft/archive/Archive"
import { RaftNode } from "@effect-raft/core/RaftNode"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { scenario } from "../support/Command.ts"
import * as ArchivedShop from "../support/fixtures/archive/ArchivedShop.ts"
import * as Shell from "../support/Shell.ts"
import { linesOf } from "../support/ShellBlocks.ts"

/** A command for n1, changed for another bootstrap member. */
const forNode = (command: string, n: number) =>
  command
    .replaceAll(/\bn1\b(?!=)/g, `n${n}`)
    .replaceAll(/(--(?:listen|http) 127\.0\.0\.1:7\d0)1/g, `$1${n}`)
    .replaceAll(/(--(?:listen|http|clients) 10\.0\.0\.)1/g, `$1${n}`)

/** Starts n2 and n3 as the first command of the block starts n1. */
const withOthers = (block: string) =>
  [forNode(linesOf(block)[0]!, 2), forNode(linesOf(block)[0]!, 3), block].join("\n")

/** Sets up a cluster with TLS, and replaces its n1 as the next two blocks of the guide say. */
const replaceDeadNode = Effect.fnUntraced(function* (guide: { readonly next: () => string }) {
  const { paste } = yield* Shell.open()
  const tls = yield* Shell.page("docs/guides/operate/tls.md")
  yield* paste(`${tls.next()}issue node n4 IP:10.0.0.4`)
  const { output, started } = yield* paste(withOthers(tls.next()))
  expect(output).toMatch(/value$/)
  yield* Shell.kill(started.slice(-1))
  yield* paste(guide.next())
  expect((yield* paste(guide.next())).output).toContain("n2, n3, n4 are the voters")
}, Effect.scoped)

const loseAllMachines = Effect.fnUntraced(function* (backups: { readonly next: () => string }) {
  const guide = yield* Shell.page("docs/guides/operate/restore.md")
  const { paste, untilReady, url } = yield* Shell.open()
  const serve = `effect-raft serve ${Shell.singleNode} --archive file:archive --archive-retention 30`
  const { started } = yield* paste(serve)
  yield* untilReady(1)
  yield* paste("curl -X PUT -d kept 127.0.0.1:7101/kv/key")
  yield* ArchivedShop.awaitArchived([url(1)])
  const checked = yield* paste(`ARCHIVE=file:archive\n${backups.next()}`)
  expect(checked.output).toMatch(/all writes are archived[^]*^history/m)
  yield* Shell.kill(started)

  yield* paste(`rm -r data; ARCHIVE=file:archive\n${guide.next()}`)
  expect((yield* paste(guide.next())).output.match(/^restored: .*data\/n[123],/gm)).toHaveLength(3)
  yield* paste("rm -r data")
  yield* paste(
    "effect-raft restore restored.backup --directory data/n1 --node-id n1 --member n1=127.0.0.1:7001 --continue-after $(date +%s)"
  )
  yield* paste(serve)
  yield* untilReady(1)
  expect((yield* paste("curl 127.0.0.1:7101/kv/key")).output).toBe("kept")
  yield* ArchivedShop.awaitArchived([url(1)])
  expect((yield* paste("effect-raft archive list file:archive")).output.match(/^history/gm)).toHaveLength(2)
}, Effect.scoped)

const orders = "CREATE TABLE orders (seat TEXT PRIMARY KEY, price INT, note TEXT)"

class Shop extends SqlMachine.Service<Shop>()("test/Shop", { migrations: [orders] }) {}
class LaterShop extends SqlMachine.Service<LaterShop>()("test/Shop", {
  migrations: [orders, "ALTER TABLE orders ADD COLUMN paid INT NOT NULL DEFAULT 0"]
}) {}

const bringRowsBackAndDevelop = Effect.gen(function* () {
  const guide = yield* Shell.page("docs/guides/operate/undo-delete.md")
  const { address, directory, paste, untilReady, url } = yield* Shell.open()
  const http = address(101)
  const options = {
    clusterName: "production",
    nodeId: "n1",
    members: { n1: address(1) },
    directory: `${directory}/n1`,
    http
  }
  const archive = Archive.make({ url: `file:${directory}/archive` })
  const write = (statement: string) => paste(`effect-raft sql --write "${statement}"`)
  const expectAllRows = Effect.gen(function* () {
    const total = yield* paste('effect-raft sql --json "SELECT sum(price + paid) AS total FROM orders"')
    expect(JSON.parse(total.output)).toEqual([{ total: 15 }])
  })

  yield* Effect.gen(function* () {
    yield* untilReady(1)
    yield* ArchivedShop.awaitArchived([url(1)])
    yield* write(
      "INSERT INTO orders VALUES ('A1', 1, ''), ('A2', 2, 'two;' || char(10) || 'lines'), ('B1', 4, '')"
    )
    yield* write("DELETE FROM orders WHERE seat LIKE 'A%'")
    yield* write("INSERT INTO orders VALUES ('C1', 8, '')")
    yield* ArchivedShop.awaitArchived([url(1)])
  }).pipe(Effect.provide(NodeRaft.layer(Shop, { ...options, archive })))

  yield* Effect.gen(function* () {
    yield* untilReady(1)
    const variables = `ARCHIVE=file:archive TIME=${new Date().toISOString()}`
    const { output } = yield* paste(`${variables}\n${guide.next()}`)
    const mistake = /^(\d+) .*rows: 2$/m
    expect(output).toMatch(mistake)
    const recipe = `${variables} INDEX=${mistake.exec(output)![1]}\n${guide.next()}${guide.next()}${guide.next()}`
    expect((yield* paste(recipe)).output).toContain("2 rows changed")
    expect((yield* paste(recipe)).output).toContain("0 rows changed")
    yield* expectAllRows
    yield* paste("effect-raft backup monday.backup")
  }).pipe(Effect.provide(NodeRaft.layer(LaterShop, options)))

  const restore = (yield* Shell.page("docs/guides/sql/develop-with-a-backup.md")).next()
  const dev = NodeRaft.layerDev(LaterShop, { directory: `${directory}/.effect-raft-dev`, http })
  yield* paste(restore)
  yield* Effect.provide(write("DELETE FROM orders"), dev)
  expect((yield* paste(restore)).output).toContain("dev-data.1")
  yield* Effect.gen(function* () {
    yield* expectAllRows
    expect((yield* (yield* RaftNode).status).machines[0]!.schedule.paused).toBe("All")
  }).pipe(Effect.provide(dev))
}).pipe(Effect.scoped)

scenario("a reader starts a cluster, changes its members, recovers it and restores a backup", () =>
  Effect.gen(function* () {
    const { paste, untilReady } = yield* Shell.open()
    const guide = yield* Shell.page("docs/guides/operate/run-a-cluster.md")
    const members = yield* Shell.page("docs/guides/operate/members.md")
    const repairs = yield* Shell.page("docs/guides/operate/repair.md")
    const backups = yield* Shell.page("docs/guides/operate/backup.md")

    const founded = yield* paste(withOthers(guide.next()))
    const [n2, n3, n1] = founded.started
    yield* Effect.forEach([1, 2, 3], untilReady)
    expect((yield* paste(guide.next())).output).toContain("Leader")
    yield* paste("curl -X PUT -d kept 127.0.0.1:7101/kv/key")
    const added = yield* paste(members.next())
    expect(added.output).toContain("n4 is a voter")
    expect((yield* paste(members.next())).output).not.toMatch(/^n4 +voter/m)
    yield* Shell.kill(added.started)

    expect((yield* paste(backups.next())).output).toContain("monday.backup")

    yield* replaceDeadNode(repairs)

    yield* Shell.kill([n3!])
    const repaired = yield* paste(repairs.next())
    expect(repaired.output).toContain("n3 is a voter")

    // A linearizable read shows that the survivor has the key.
    yield* paste("curl 127.0.0.1:7102/kv/key")
    yield* Shell.kill([n1!, n2!, ...repaired.started])
    const recovered = yield* paste(repairs.next() + repairs.next())
    yield* untilReady(2)
    expect((yield* paste("curl 127.0.0.1:7102/kv/key")).output).toBe("kept")

    yield* Shell.kill(recovered.started)

    yield* loseAllMachines(backups)
    yield* bringRowsBackAndDevelop
  })
)
