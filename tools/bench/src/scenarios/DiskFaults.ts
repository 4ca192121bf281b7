/**
 * The disk of one of three nodes fails. The node must exit and say why, the cluster must continue, and after a restart
 * the node must have every acknowledged write. Both runs need Linux.
 */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as FileSystem from "effect/FileSystem"
import * as NodeChildProcess from "node:child_process"
import * as NodePath from "node:path"
import { startAll } from "../cluster/Cluster.ts"
import type { Member } from "../cluster/Member.ts"
import * as RaftCluster from "../cluster/RaftCluster.ts"
import * as CheckedWrites from "../load/CheckedWrites.ts"
import * as Measurement from "../Measurement.ts"
import { BenchFailed, type Scenario } from "../Scenario.ts"

const layout = { columns: [{ figure: "writes", title: "acknowledged writes, none lost", decimals: 0 }] }

const failed = (message: string) => Effect.fail(new BenchFailed({ message }))

/** Checks that the node exits with code 1, and that its last error gives this reason. */
const expectFailure = Effect.fnUntraced(function* (member: Member, reason: RegExp) {
  const fs = yield* FileSystem.FileSystem
  const status = yield* Effect.timeoutOrElse(member.exited, {
    duration: "1 minute",
    orElse: () => failed(`${member.id} still runs although its disk fails`)
  })
  const log = yield* Effect.orDie(fs.readFileString(member.logFile))
  // The next start appends to the log, and must give its own reason.
  yield* Effect.orDie(fs.truncate(member.logFile))
  const error = log.split("\n").findLast((line) => line.startsWith("effect-raft: ")) ?? ""
  if (status !== 1 || !reason.test(error)) {
    return yield* failed(`${member.id} exited with ${status}: expected 1 and ${reason}. Its log:\n${log}`)
  }
})

const faults = [
  { call: "fdatasync", error: "EIO", reason: /failed on .*\.wal: the disk reports an error \(EIO\)/ },
  { call: "fdatasync", error: "ENOSPC", reason: /failed on .*\.wal: the disk is full \(ENOSPC\)/ },
  { call: "pwritev", error: "ENOSPC", reason: /write failed on .*\.wal: the disk is full \(ENOSPC\)/ }
] as const
type Fault = (typeof faults)[number]

/** From now on, strace fails each such system call on the node's log. It exits with the node. */
const inject = Effect.fnUntraced(function* (member: Member, directory: string, { call, error }: Fault) {
  const fs = yield* FileSystem.FileSystem
  const segments = (yield* Effect.orDie(fs.readDirectory(directory))).filter((name) => name.endsWith(".wal"))
  yield* Effect.callback<void, BenchFailed>((resume) => {
    const strace = NodeChildProcess.spawn("strace", [
      ...["-f", "-p", String(member.pid())],
      ...segments.flatMap((name) => ["-P", NodePath.resolve(directory, name)]),
      ...["-e", `trace=${call}`, "-e", `inject=${call}:error=${error}:when=1+`]
    ])
    let output = ""
    strace.stderr.setEncoding("utf8").on("data", (text: string) => {
      output += text
      if (output.includes("attached")) resume(Effect.void)
    })
    strace.on("error", ({ message }) => resume(failed(`This run needs strace: ${message}`)))
    strace.on("close", () => resume(failed(`strace cannot attach to a process: ${output.trim()}`)))
  })
})

const withDiskError = Effect.fnUntraced(function* (directory: string, fault: Fault, role: string) {
  const { http: cluster } = yield* RaftCluster.make({ directory, size: 3 })
  const { members } = cluster
  yield* startAll(cluster)
  const leader = yield* cluster.leader
  const victim = role === "leader" ? leader : members.find((member) => member !== leader)!
  const writes = yield* CheckedWrites.start(members)
  yield* writes.more(50)
  yield* inject(victim, NodePath.join(directory, victim.id), fault)
  yield* expectFailure(victim, fault.reason)
  yield* writes.more(100)
  yield* victim.start
  yield* writes.more(50)
  yield* writes.stop
  yield* writes.verify(victim)
  yield* Effect.forEach(members, ({ kill }) => kill("SIGKILL"))
  yield* startAll(cluster)
  yield* Effect.forEach(members, writes.verify)
  return { writes: writes.count() }
}, Effect.scoped)

export const diskErrors: Scenario = {
  name: "disk-errors",
  summary: "an fsync or a write of a follower or of the leader fails with EIO or ENOSPC (needs strace)",
  layout,
  run: Effect.fnUntraced(function* (bench) {
    for (const fault of faults) {
      for (const role of ["follower", "leader"]) {
        const varied = { call: fault.call, error: fault.error, role }
        if (!Measurement.describe(varied).includes(bench.only)) continue
        const directory = NodePath.join(bench.directory, Object.values(varied).join("-"))
        const figures = yield* withDiskError(directory, fault, role)
        yield* bench.report({ subject: "effect-raft", case: varied, round: 1, figures })
      }
    }
  })
}

/** Two segments fit, the third does not. */
const diskMebibytes = 48

const asRoot = (command: "mount" | "umount", ...args: ReadonlyArray<string>) =>
  Effect.suspend(() => {
    const { error, status, stderr } = NodeChildProcess.spawnSync(command, args, { encoding: "utf8" })
    return status === 0
      ? Effect.void
      : failed(`${command} failed (it needs root): ${error?.message ?? stderr.trim()}`)
  })

export const fullDisk: Scenario = {
  name: "full-disk",
  summary: `a node on a file system of ${diskMebibytes} MiB that fills up (needs root)`,
  layout,
  run: Effect.fnUntraced(function* ({ directory, report }) {
    const fs = yield* FileSystem.FileSystem
    const isFull = /the disk is full \(ENOSPC\)/
    const disk = NodePath.resolve(directory, "small-disk")
    yield* Effect.orDie(fs.makeDirectory(disk))
    yield* Effect.acquireRelease(
      asRoot("mount", "-t", "tmpfs", "-o", `size=${diskMebibytes}M`, "tmpfs", disk),
      () => Effect.orDie(asRoot("umount", disk))
    )
    yield* Effect.orDie(fs.makeDirectory(NodePath.join(disk, "n3")))
    yield* Effect.orDie(fs.symlink(NodePath.join(disk, "n3"), NodePath.join(directory, "n3")))
    const { http: cluster } = yield* RaftCluster.make({ directory, size: 3 })
    const [n1, n2, n3] = cluster.members as [Member, Member, Member]
    yield* startAll(cluster)
    const writes = yield* CheckedWrites.start([n1, n2])
    yield* writes.more(20)

    // New keys, so that the state grows: a log alone is compacted and never fills the disk.
    const value = "x".repeat(256 * 1024)
    let keys = 0
    const fill = Effect.suspend(() => CheckedWrites.put(n1, `fill-${keys++}`, value))
    const filling = yield* Effect.forkScoped(Effect.repeat(fill, { times: 8 * diskMebibytes }))
    yield* expectFailure(n3, isFull)
    yield* Fiber.interrupt(filling)
    yield* writes.more(50)

    // Without any space, a start fails for the same reason. dd writes until the disk is full.
    NodeChildProcess.spawnSync("dd", ["if=/dev/zero", `of=${NodePath.join(disk, "rest")}`, "bs=64k"])
    yield* Effect.exit(n3.start)
    yield* expectFailure(n3, isFull)

    yield* asRoot("mount", "-o", `remount,size=${16 * diskMebibytes}M`, disk)
    yield* n3.start
    yield* writes.more(20)
    yield* writes.stop
    yield* writes.verify(n3)
    const figures = { writes: writes.count() }
    yield* report({ subject: "effect-raft", case: { diskMebibytes }, round: 1, figures })
  })
}
