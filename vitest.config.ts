import { configDefaults, defineConfig, type TestProjectInlineConfiguration } from "vitest/config"
import { BaseSequencer, type TestSpecification } from "vitest/node"
import { makeProgressReporter } from "./tools/vitest/ProgressReporter.ts"
import { scale } from "./tools/vitest/Scale.ts"
import { SummaryReporter } from "./tools/vitest/SummaryReporter.ts"

// A file's name says to which project it belongs, and `.ci/run` has a step with the name of each project;
// `tools/check/test-files.ts` checks that. The packages are linked by source, so nothing is built before.
// `TEST_SUMMARY_FILE` names a file that gets the counts and the failures.
const summaryFile = process.env["TEST_SUMMARY_FILE"]

// Without a scale, `pnpm test` runs its short form, and the other commands run at scale 1.
const isShort = process.env["TEST_SCALE"] === undefined
const isPnpmTest = process.env["npm_lifecycle_event"] === "test"

// The guides show these under the names that a user would give them. One simulates for long, one opens
// sockets.
const longExamples = ["examples/seats/faults.test.ts", "examples/transport/transport.test.ts"]

const bundle = "tools/vitest/Bundle.ts"
const dashboard = "packages/dashboard/test/support/setup.ts"

const project = (
  name: string,
  include: Array<string>,
  options?: TestProjectInlineConfiguration["test"]
): TestProjectInlineConfiguration => ({ extends: true, test: { name, include, ...options } })

const gate = [
  project("test", ["**/*.test.ts"], {
    env: isShort ? { TEST_SCALE: "0.15", TEST_SHORT: "true" } : {},
    exclude: [
      ...configDefaults.exclude,
      "packages/cli/bundle/**",
      "**/*.{process,smoke,faults,power,api,e2e,browser,clients,containers,kubernetes,runtimes}.test.ts",
      ...(isShort ? ["**/*.slow.test.ts"] : []),
      ...longExamples
    ]
  }),
  project("processes", ["**/*.process.test.ts"], {
    globalSetup: [bundle],
    setupFiles: ["tools/vitest/OpenSockets.ts"]
  }),
  // One at a time: each starts a cluster of processes or a browser.
  project("smoke", ["**/*.smoke.test.ts"], { globalSetup: [bundle, dashboard], maxWorkers: 1 })
]

const longRun = [
  project("api", ["**/*.api.test.ts"]),
  // One at a time: their nodes have the default timeouts, which assume that a node gets CPU time when it
  // needs some.
  project("faults", ["**/*.faults.test.ts"], { globalSetup: [bundle], maxWorkers: 1 }),
  // Skipped, with the reason, unless it can mount loop devices.
  project("power-cuts", ["**/*.power.test.ts"]),
  project("e2e", ["**/*.e2e.test.ts", ...longExamples], { globalSetup: [bundle] }),
  // One browser at a time: the tests measure the frame rate.
  project("browser", ["**/*.browser.test.ts"], {
    globalSetup: [dashboard, "apps/learn/test/browser/setup.ts"],
    maxWorkers: 1
  }),
  // One at a time: each starts several servers.
  project("clients", ["**/*.clients.test.ts"], { globalSetup: [bundle], maxWorkers: 1 }),
  // Skipped unless KUBE_CONTEXT names a cluster: tests/kubernetes/README.md.
  project("kubernetes", ["**/*.kubernetes.test.ts"], { maxWorkers: 1 }),
  project("runtimes", ["**/*.runtimes.test.ts"]),
  // Tests on real files once more, on Linux.
  project(
    "simulated-windows",
    [
      "packages/storage-file/test/{fs/directory,snapshots/snapshot-readers.slow}.test.ts",
      "packages/sqlite/test/files/{files.slow,backup,import,contract.process}.test.ts",
      // Whole nodes, which install snapshots, restart and recover.
      "packages/sqlite/test/files/{catch-up,operator}.process.test.ts",
      "packages/archive/test/stores/stores.test.ts"
    ],
    { setupFiles: ["tools/vitest/SimulatedWindowsSetup.ts"] }
  ),
  project("planted", ["**/planted.hunt.ts"]),
  project("fuzzers", ["**/requests*.hunt.ts", "**/handshakes.hunt.ts"])
]

const byHand = [
  project("containers", process.env["CONTAINER_ENGINE"] ? ["**/*.containers.test.ts"] : [], {
    globalSetup: [bundle]
  }),
  project("hunt", ["**/*.hunt.ts"])
]

// `pnpm test` prints its progress and its failures, with the logs of their nodes. The other commands also
// print their tests' figures.
const reporters = isPnpmTest ? ["minimal", makeProgressReporter({ listsSlowFiles: isShort })] : ["default"]

/**
 * Code runs several times slower until V8 has optimized it, so the longest files would exceed two seconds if
 * they came first.
 */
class ShortestFirst extends BaseSequencer {
  override async sort(files: Array<TestSpecification>) {
    return (await super.sort(files)).toReversed()
  }
}

export default defineConfig({
  test: {
    // The files of a worker share its modules: loading `effect` for each of them took two thirds of the time.
    isolate: false,
    // Node loads the sources itself. Vite's module runner reads every import through a getter, which costs a
    // third more CPU time.
    experimental: { viteModuleRunner: false, nodeLoader: false },
    maxWorkers: "100%",
    sequence: { sequencer: isPnpmTest && isShort ? ShortestFirst : BaseSequencer },
    // Ends what hangs. No test takes so long, not even beside other work on a slow machine.
    testTimeout: 300_000 * Math.min(Math.max(1, scale), 1_000),
    hookTimeout: 300_000,
    reporters: summaryFile === undefined ? reporters : [...reporters, new SummaryReporter(summaryFile)],
    // The projects of one command run one after the other, so that none starves the clusters of another.
    projects: [...gate, ...longRun, ...byHand].map((each, groupOrder) => ({
      ...each,
      test: { ...each.test, sequence: { groupOrder: groupOrder + 1 } }
    }))
  }
})
