/**
 * Sorts the test files into Vitest projects, mostly by the suffix of their names. The projects form three
 * groups:
 *
 * - The _gate_ is what every change must pass. `.ci/run` runs it.
 * - The _long run_, `.ci/run --all`, adds the tests that are slow or need other programs.
 * - The remaining projects are not steps of `.ci/run`, and are started separately.
 *
 * Each project of the first two groups has a step of the same name in `.ci/run`, which may defer single files
 * to the long run. `tools/check/test-files.ts` checks that no test file is left out by accident. The packages
 * import each other's sources, so they need not be built first.
 */
import { availableParallelism } from "node:os"
import { configDefaults, defineConfig, type TestProjectInlineConfiguration } from "vitest/config"
import { BaseSequencer, type TestSpecification } from "vitest/node"
import { makeProgressReporter } from "./tools/vitest/ProgressReporter.ts"
import { scale } from "./tools/vitest/Scale.ts"
import { SummaryReporter } from "./tools/vitest/SummaryReporter.ts"

// `.ci/run` sets this to a file that gets the counts and the failures.
const summaryFile = process.env["TEST_SUMMARY_FILE"]

// Unless TEST_SCALE is set, the project `test` runs in its _short form_: with fewer seeds and smaller sizes
// (see `tools/vitest/Scale.ts`), and without the `*.slow.test.ts` files. The other projects default to scale
// 1.
const isShort = process.env["TEST_SCALE"] === undefined
const isPnpmTest = process.env["npm_lifecycle_event"] === "test"

// These examples belong to the project `e2e`, because one runs a long simulation and the other opens sockets.
// They lack its suffix, because the guides show them under the names that a user would give them.
const longExamples = ["examples/seats/faults.test.ts", "examples/transport/transport.test.ts"]

// Global setups. The first bundles the CLI, and the second finds a browser and builds the dashboard.
const bundleSetup = "tools/vitest/Bundle.ts"
const dashboardSetup = "packages/dashboard/test/support/setup.ts"

/** A project that inherits the settings at the end of this file. */
const project = (
  name: string,
  include: Array<string>,
  options?: TestProjectInlineConfiguration["test"]
): TestProjectInlineConfiguration => ({ extends: true, test: { name, include, ...options } })

const gate = [
  // `pnpm test`: every test file that no suffix assigns to another project.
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
  // Tests with real sockets or child processes. They spend much of their time waiting, so a host with few
  // cores runs more files at once than it has cores.
  project("processes", ["**/*.process.test.ts"], {
    maxWorkers: Math.max(4, availableParallelism()),
    globalSetup: [bundleSetup],
    setupFiles: ["tools/vitest/OpenSockets.ts"]
  }),
  // Whole programs, run as a user would. One file at a time, because each starts a cluster of processes or a
  // browser.
  project("smoke", ["**/*.smoke.test.ts"], { globalSetup: [bundleSetup, dashboardSetup], maxWorkers: 1 })
]

const longRun = [
  // Checks that the packages' type declarations break no code that was written for the last release.
  project("api", ["**/*.api.test.ts"]),
  // One file at a time, because their nodes have the default timeouts, which assume that a node gets CPU time
  // when it needs some.
  project("faults", ["**/*.faults.test.ts"], { globalSetup: [bundleSetup], maxWorkers: 1 }),
  // These tests skip themselves, and say why, unless they can mount loop devices.
  project("power-cuts", ["**/*.power.test.ts"]),
  project("e2e", ["**/*.e2e.test.ts", ...longExamples], { globalSetup: [bundleSetup] }),
  // One browser at a time, because the tests measure the frame rate.
  project("browser", ["**/*.browser.test.ts"], {
    globalSetup: [dashboardSetup, "apps/learn/test/browser/setup.ts"],
    maxWorkers: 1
  }),
  // Third-party programs, such as Prometheus, against our nodes. One file at a time, because each starts
  // several servers.
  project("clients", ["**/*.clients.test.ts"], { globalSetup: [bundleSetup], maxWorkers: 1 }),
  // These tests are skipped unless KUBE_CONTEXT names a cluster (see tests/kubernetes/README.md).
  project("kubernetes", ["**/*.kubernetes.test.ts"], { maxWorkers: 1 }),
  // Runs the packages on Bun and Deno.
  project("runtimes", ["**/*.runtimes.test.ts"]),
  // Repeats some tests that use real files, while Linux imitates the restrictions of Windows.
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
  // Inserts known bugs into the sources on purpose, and checks that the tests find each one.
  project("planted", ["**/planted.hunt.ts"]),
  project("fuzzers", ["**/requests*.hunt.ts", "**/handshakes.hunt.ts"])
]

const outsideCiRun = [
  // These tests need a container engine, which CONTAINER_ENGINE must name.
  project("containers", process.env["CONTAINER_ENGINE"] ? ["**/*.containers.test.ts"] : [], {
    globalSetup: [bundleSetup]
  }),
  // `pnpm hunt`. A _hunt_ is a long search for bugs, such as a fuzzer. `planted` and `fuzzers` above run some
  // of these files.
  project("hunt", ["**/*.hunt.ts"])
]

// `pnpm test` prints only its progress and its failures, with the logs of the failed tests. The other
// commands also show what passing tests print, such as their measurements.
const reporters = isPnpmTest ? ["minimal", makeProgressReporter({ listsSlowFiles: isShort })] : ["default"]

/**
 * Reverses Vitest's order, which starts with the longest files. Code runs several times slower until V8 has
 * optimized it, so if those files came first, they would exceed the two seconds above which the progress
 * reporter lists a file as slow.
 */
class ShortestFirst extends BaseSequencer {
  override async sort(files: Array<TestSpecification>) {
    return (await super.sort(files)).toReversed()
  }
}

/**
 * In a new clone, Vitest starts with the largest files, which it expects to take longest. The file that runs
 * all simulations is small, however, and would keep one worker busy long after the others have finished.
 */
class SimulationsFirst extends BaseSequencer {
  override async sort(files: Array<TestSpecification>) {
    const rankOf = ({ moduleId }: TestSpecification) =>
      moduleId.endsWith("/fixed-seeds.slow.test.ts") ? 0 : 1
    return (await super.sort(files)).toSorted((one, other) => rankOf(one) - rankOf(other))
  }
}

export default defineConfig({
  test: {
    // The files of a worker share its modules. With isolation, loading `effect` for each file took two thirds
    // of the time.
    isolate: false,
    // Node loads the sources itself. Vite's module runner reads every import through a getter, which costs a
    // third more CPU time.
    experimental: { viteModuleRunner: false, nodeLoader: false },
    maxWorkers: "100%",
    sequence: { sequencer: isPnpmTest && isShort ? ShortestFirst : SimulationsFirst },
    // This timeout only ends tests that hang: no test takes five minutes, even on a slow and busy host. It
    // grows with the scale, up to a cap that keeps it within the range of a timer.
    testTimeout: 300_000 * Math.min(Math.max(1, scale), 1_000),
    hookTimeout: 300_000,
    reporters: summaryFile === undefined ? reporters : [...reporters, new SummaryReporter(summaryFile)],
    // The projects of one command run one after the other, so that none starves the clusters of another.
    projects: [...gate, ...longRun, ...outsideCiRun].map((config, index) => ({
      ...config,
      test: { ...config.test, sequence: { groupOrder: index + 1 } }
    }))
  }
})
