/**
 * The part of the scenario `compare` that times single large jobs, such as a list of 100,000 keys, beside
 * etcd. Each feature is measured at two sizes, of which one is ten times the other, to show whether its cost
 * grows faster than the job. The sizes are in `Budget.ts`, and the jobs in `../features/Jobs.ts`.
 *
 * Each feature gets new servers, so that the keys or leases of one don't slow down the next. A cluster has
 * only one member here, because most of these jobs are the work of the one server that a client calls. The
 * server has run a job only once before it is timed.
 */
import * as Effect from "effect/Effect"
import * as NodePath from "node:path"
import * as Budget from "../Budget.ts"
import { startAll } from "../cluster/Cluster.ts"
import * as EtcdCluster from "../cluster/EtcdCluster.ts"
import type { Program } from "../cluster/Program.ts"
import * as RaftCluster from "../cluster/RaftCluster.ts"
import * as Jobs from "../features/Jobs.ts"
import { type Bench, BenchFailed, isChosen, measureInTurns, type Needs } from "../Scenario.ts"

/** The builds of our server, by the name under which each is reported. */
type Programs = Readonly<Record<string, Program>>

/** Measures the features and sizes that `--only` has chosen. */
export const measure = Effect.fnUntraced(function* (
  bench: Bench,
  programs: Programs
): Effect.fn.Return<void, BenchFailed, Needs> {
  const chosen = Budget.featureCases.filter((measured) => isChosen(bench, measured))
  for (const [feature, cases] of Map.groupBy(chosen, (measured) => measured.feature)) {
    yield* Effect.mapError(
      measureFeature(bench, programs, feature, cases),
      ({ message }) => new BenchFailed({ message: `The feature "${feature}" has failed: ${message}` })
    )
  }
})

/** `--quick` only shows that the jobs work, so it divides their sizes by this. */
const quickDivisor = 25

/** Node with nothing to do, which is the least that our CLI can cost. */
const emptyNode: Program = { command: process.execPath, args: ["-e", "0"] }

const measureFeature = Effect.fnUntraced(function* (
  bench: Bench,
  programs: Programs,
  feature: Budget.Feature,
  cases: typeof Budget.featureCases
) {
  const directoryOf = (subject: string) => NodePath.join(bench.directory, feature, subject)
  const starts = Object.entries(programs).map(
    ([subject, program]) => [subject, startOurs(directoryOf(subject), program)] as const
  )
  const servers = yield* Effect.all(
    { etcd: startEtcd(directoryOf("etcd")), ...Object.fromEntries(starts) },
    { concurrency: "unbounded" }
  )

  const variants = []
  for (const measured of cases) {
    const size = bench.isQuick ? Math.ceil(measured.size / quickDivisor) : measured.size
    for (const [subject, server] of Object.entries(servers)) {
      variants.push({ subject, case: measured, measure: yield* Jobs.jobs[feature](server, size) })
    }
    if (feature === "cli get")
      variants.push({ subject: "node", case: measured, measure: Jobs.timeProgram(emptyNode) })
  }
  // The warm-up is one round whose results are discarded. These jobs are rare in a server's life, so their
  // code is never as warm as that of a put.
  if (!bench.isQuick) yield* measureInTurns({ ...bench, rounds: 1, report: () => Effect.void }, variants)
  yield* measureInTurns(bench, variants)
}, Effect.scoped)

const startEtcd = Effect.fnUntraced(function* (
  directory: string
): Effect.fn.Return<Jobs.Server, BenchFailed, Needs> {
  const cluster = yield* EtcdCluster.make({ directory, size: 1 })
  yield* startAll(cluster)
  const { clientAddress, pid } = cluster.members[0]!
  const subcommands = { get: ["get"], "delete prefix": ["del", "--prefix"] }
  return {
    pid: pid(),
    etcdAddress: clientAddress,
    cli: (action, key) => ({
      command: "etcdctl",
      args: [...subcommands[action], key, "--endpoints", clientAddress]
    })
  }
})

const startOurs = Effect.fnUntraced(function* (
  directory: string,
  program: Program
): Effect.fn.Return<Jobs.Server, BenchFailed, Needs> {
  const { etcd, http, native } = yield* RaftCluster.make({ directory, size: 1, program, hasEtcd: true })
  yield* startAll(native)
  const member = native.members[0]!
  const subcommands = { get: ["get"], "delete prefix": ["delete", "--prefix"] }
  return {
    pid: member.pid(),
    etcdAddress: etcd.addressOf(member),
    nativeAddress: native.addressOf(member),
    cli: (action, key) => ({
      command: program.command,
      args: [...program.args, ...subcommands[action], key, "--endpoint", `http://${http.addressOf(member)}`]
    })
  }
})
