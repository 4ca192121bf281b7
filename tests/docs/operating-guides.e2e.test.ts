/**
 * Runs the shell blocks of the guides to running a cluster, members, repairs, TLS, backups, restores, undoing
 * a delete, and developing with a backup. The CLI runs as real processes.
 *
 * `next()` returns a page's next shell block, and `paste` runs it in bash, as a reader would (see Shell.ts).
 * All blocks of a page must run, in order and within one test. That is why the first test is long, and hands
 * its pages to helpers that need a cluster of their own.
 */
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

/** A page of the docs, from `Shell.page`. */
interface Page {
  readonly next: () => string
}

/**
 * Turns the command that starts n1 into the one that starts node n. It replaces the node's id (but not in
 * `--member n1=...`), and the last digit of its own ports or of its own host.
 */
const forNode = (command: string, n: number) =>
  command
    .replaceAll(/\bn1\b(?!=)/g, `n${n}`)
    .replaceAll(/(--(?:listen|http) 127\.0\.0\.1:7\d0)1/g, `$1${n}`)
    .replaceAll(/(--(?:listen|http|clients) 10\.0\.0\.)1/g, `$1${n}`)

/** Extends a block whose first command starts n1, so that it starts n2, n3 and n1, in this order. */
const withOtherNodes = (block: string) => {
  const startN1 = linesOf(block)[0]!
  return [forNode(startN1, 2), forNode(startN1, 3), block].join("\n")
}

/** Sets up a cluster with TLS, and replaces its n1 as the next two blocks of the guide to repairs say. */
const replaceDeadNode = Effect.fnUntraced(function* (repairGuide: Page) {
  const { paste } = yield* Shell.open()

  // Make the certificates, and one more for n4. The second block starts the nodes, writes "value" and reads
  // it.
  const tlsGuide = yield* Shell.page("docs/guides/operate/tls.md")
  yield* paste(`${tlsGuide.next()}issue node n4 IP:10.0.0.4`)
  const { output, started } = yield* paste(withOtherNodes(tlsGuide.next()))
  expect(output).toMatch(/value$/)

  // Kill n1, which was started last. Then start n4, and make it a voter in place of n1.
  yield* Shell.kill(started.slice(-1))
  yield* paste(repairGuide.next())
  expect((yield* paste(repairGuide.next())).output).toContain("n2, n3, n4 are the voters")
}, Effect.scoped)

/**
 * Sets up one node with an archive, and checks the archive with the next block of the guide to backups. Then
 * it deletes the node's data, and follows the guide to restores.
 */
const restoreFromArchive = Effect.fnUntraced(function* (backupGuide: Page) {
  const restoreGuide = yield* Shell.page("docs/guides/operate/restore.md")
  const { paste, untilReady, url } = yield* Shell.open()

  // Write a key, and wait until it is archived.
  const serve = `effect-raft serve ${Shell.singleNodeFlags} --archive file:archive --archive-retention 30`
  const { started } = yield* paste(serve)
  yield* untilReady(1)
  yield* paste("curl -X PUT -d kept 127.0.0.1:7101/kv/key")
  yield* ArchivedShop.awaitArchived([url(1)])
  const checked = yield* paste(`ARCHIVE=file:archive\n${backupGuide.next()}`)
  expect(checked.output).toMatch(/all writes are archived[^]*^history/m)
  yield* Shell.kill(started)

  // The guide exports restored.backup from the archive, and creates the directories of three nodes from it.
  yield* paste(`rm -r data; ARCHIVE=file:archive\n${restoreGuide.next()}`)
  expect((yield* paste(restoreGuide.next())).output.match(/^restored: .*data\/n[123],/gm)).toHaveLength(3)

  // Restore the same file for a single node, to start it and read the key.
  yield* paste("rm -r data")
  yield* paste(
    "effect-raft restore restored.backup --directory data/n1 --node-id n1 --member n1=127.0.0.1:7001 --continue-after $(date +%s)"
  )
  yield* paste(serve)
  yield* untilReady(1)
  expect((yield* paste("curl 127.0.0.1:7101/kv/key")).output).toBe("kept")

  // The restored cluster writes an archive history of its own, next to that of the lost one.
  yield* ArchivedShop.awaitArchived([url(1)])
  expect((yield* paste("effect-raft archive list file:archive")).output.match(/^history/gm)).toHaveLength(2)
}, Effect.scoped)

scenario("a reader starts a cluster, changes its members, repairs it, and restores from an archive", () =>
  Effect.gen(function* () {
    const { paste, untilReady } = yield* Shell.open()
    const clusterGuide = yield* Shell.page("docs/guides/operate/run-a-cluster.md")
    const membersGuide = yield* Shell.page("docs/guides/operate/members.md")
    const repairGuide = yield* Shell.page("docs/guides/operate/repair.md")
    const backupGuide = yield* Shell.page("docs/guides/operate/backup.md")

    // Start three nodes, check their status, and write a key.
    const cluster = yield* paste(withOtherNodes(clusterGuide.next()))
    const [n2, n3, n1] = cluster.started
    yield* Effect.forEach([1, 2, 3], untilReady)
    expect((yield* paste(clusterGuide.next())).output).toContain("Leader")
    yield* paste("curl -X PUT -d kept 127.0.0.1:7101/kv/key")

    // Add n4, and remove it again.
    const added = yield* paste(membersGuide.next())
    expect(added.output).toContain("n4 is a voter")
    expect((yield* paste(membersGuide.next())).output).not.toMatch(/^n4 +voter/m)
    yield* Shell.kill(added.started)

    // Take a backup, and inspect it.
    expect((yield* paste(backupGuide.next())).output).toContain("monday.backup")

    // The first repair uses TLS, so it runs on a separate cluster.
    yield* replaceDeadNode(repairGuide)

    // The second repair: n3 has lost its data, and joins again.
    yield* Shell.kill([n3!])
    const repaired = yield* paste(repairGuide.next())
    expect(repaired.output).toContain("n3 is a voter")

    // The third repair: a majority is lost for good, and n2 is recovered as a cluster of one. A linearizable
    // read first makes sure that n2 has the key.
    yield* paste("curl 127.0.0.1:7102/kv/key")
    yield* Shell.kill([n1!, n2!, ...repaired.started])
    const recovered = yield* paste(repairGuide.next() + repairGuide.next())
    yield* untilReady(2)
    expect((yield* paste("curl 127.0.0.1:7102/kv/key")).output).toBe("kept")
    yield* Shell.kill(recovered.started)

    yield* restoreFromArchive(backupGuide)
  })
)

const createOrders = "CREATE TABLE orders (seat TEXT PRIMARY KEY, price INT, note TEXT)"

/** The release that runs when the rows are deleted. */
class Shop extends SqlMachine.Service<Shop>()("test/Shop", { migrations: [createOrders] }) {}

/** The release that runs when they are brought back. It has a column that the old rows lack. */
class LaterShop extends SqlMachine.Service<LaterShop>()("test/Shop", {
  migrations: [createOrders, "ALTER TABLE orders ADD COLUMN paid INT NOT NULL DEFAULT 0"]
}) {}

scenario("a reader brings deleted rows back from the archive, and then develops with a backup of them", () =>
  Effect.gen(function* () {
    const guide = yield* Shell.page("docs/guides/operate/undo-delete.md")
    const { address, directory, paste, untilReady, url } = yield* Shell.open()
    // The node runs in this process, on the ports that stand for 7101 (HTTP) and 7001 (peers).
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
    /** The four orders have the prices 1, 2, 4 and 8, so the total shows which of them exist. */
    const expectAllRows = Effect.gen(function* () {
      const total = yield* paste('effect-raft sql --json "SELECT sum(price + paid) AS total FROM orders"')
      expect(JSON.parse(total.output)).toEqual([{ total: 15 }])
    })

    // Two orders are deleted by mistake, and a new one arrives afterwards. The note of A2 has a semicolon at
    // the end of a line, which the guide's `sed` must not take for the end of a statement.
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

    // After an upgrade, the reader follows the guide. Its first block finds the log index of the DELETE.
    yield* Effect.gen(function* () {
      yield* untilReady(1)
      const variables = `ARCHIVE=file:archive TIME=${new Date().toISOString()}`
      const { output } = yield* paste(`${variables}\n${guide.next()}`)
      const deleteEntry = /^(\d+) .*rows: 2$/m
      expect(output).toMatch(deleteEntry)
      const deleteIndex = deleteEntry.exec(output)![1]

      // The other three blocks copy the rows back. Running them a second time does no harm.
      const recipe = `${variables} INDEX=${deleteIndex}\n${guide.next()}${guide.next()}${guide.next()}`
      expect((yield* paste(recipe)).output).toContain("2 rows changed")
      expect((yield* paste(recipe)).output).toContain("0 rows changed")
      yield* expectAllRows
      yield* paste("effect-raft backup monday.backup")
    }).pipe(Effect.provide(NodeRaft.layer(LaterShop, options)))

    // A developer loads the backup into a development server, and deletes all rows there.
    const developGuide = yield* Shell.page("docs/guides/sql/develop-with-a-backup.md")
    const restore = developGuide.next()
    const dev = NodeRaft.layerDev(LaterShop, { directory: `${directory}/.effect-raft-dev`, http })
    yield* paste(restore)
    yield* Effect.provide(write("DELETE FROM orders"), dev)

    // Loading it again moves that data aside and brings all rows back, with timers and jobs paused.
    expect((yield* paste(restore)).output).toContain("dev-data.1")
    yield* Effect.gen(function* () {
      yield* expectAllRows
      const node = yield* RaftNode
      expect((yield* node.status).machines[0]!.schedule.paused).toBe("All")
    }).pipe(Effect.provide(dev))
  })
)
