/**
 * Packs each library and lints its tarball with publint, and checks that it exports exactly the files
 * directly in `src`, that our other libraries are its peers, and that it accepts only the tested minor
 * release of Effect. It needs the output of `tsc -b`. The package of the command has only a bundle, which
 * `packed.e2e.test.ts` runs.
 */
import { globSync, readFileSync } from "node:fs"
import * as path from "node:path"
import { publint } from "publint"
import { formatMessage } from "publint/utils"

const root = path.resolve(import.meta.dirname, "../..")

const lint = async (manifest: string): Promise<ReadonlyArray<string>> => {
  const pkgDir = path.join(root, path.dirname(manifest))
  const { messages, pkg } = await publint({ pkgDir, pack: "pnpm", level: "warning" })
  const problems = messages.map((message) => formatMessage(message, pkg) ?? message.code)
  return [...problems, ...exportProblems(pkgDir), ...dependencyProblems(pkgDir)].map(
    (problem) => `${manifest}: ${problem}`
  )
}

interface Manifest {
  readonly version: string
  readonly dependencies?: Readonly<Record<string, string>>
  readonly peerDependencies?: Readonly<Record<string, string>>
  readonly publishConfig: { readonly exports: object }
}

const readManifest = (directory: string) =>
  JSON.parse(readFileSync(path.join(directory, "package.json"), "utf8")) as Manifest

const isEffect = (name: string) => /^(effect(@|$)|@effect\/)/.test(name)

/**
 * Effect's packages accept any later `effect`, but load only with their own minor release. So our ranges must
 * hold them together.
 */
const dependencyProblems = (directory: string): ReadonlyArray<string> => {
  const { version } = readManifest(path.join(root, "node_modules/effect"))
  const { dependencies = {}, peerDependencies = {} } = readManifest(directory)
  const find = (files: string, pattern: RegExp) =>
    globSync(files, { cwd: directory }).flatMap(
      (file) => readFileSync(path.join(directory, file), "utf8").match(pattern) ?? []
    )
  const imported = find(
    "src/**/*.ts",
    /(?<=^(?:import .*|\}) from "|import\(")(@[\w-]+\/)?\w[\w-]*(?=["/])/gm
  )
  const peers = new Set(["effect", ...imported, ...Object.keys({ ...dependencies, ...peerDependencies })])
  return [
    // In the workspace such an import works, because Node also finds the devDependencies of the root.
    ...Array.from(peers)
      .filter((name) => !(name in dependencies || name in peerDependencies))
      .map((name) => `src imports ${name}, which is neither a dependency nor a peer`),
    ...Array.from(peers)
      .filter((name) => isEffect(name) && (name in dependencies || peerDependencies[name] !== `~${version}`))
      .map((name) => `${name} must be a peer with the range ~${version}, and not a dependency`),
    // A dependency may be installed twice, and one copy does not recognize the classes of the other.
    ...Array.from(peers)
      .filter((name) => name.startsWith("@effect-raft/"))
      .filter((name) => name in dependencies || peerDependencies[name] !== "workspace:*")
      .map((name) => `${name} must be a peer with the range workspace:*, and not a dependency`),
    ...find("README.md", /^npm install .*/gm)
      .flatMap((line) => line.split(" "))
      .filter((word) => isEffect(word) && !word.endsWith(`@~${version}`))
      .map((word) => `README.md installs ${word}: name the range @~${version}`)
  ]
}

const exportProblems = (directory: string): ReadonlyArray<string> => {
  const { publishConfig } = readManifest(directory)
  const listed = new Set(Object.keys(publishConfig.exports))
  const files = globSync("*.ts", { cwd: path.join(directory, "src") })
  const modules = new Set(
    files.map((file) => (file === "index.ts" ? "." : `./${path.basename(file, ".ts")}`))
  )
  return [
    ...Array.from(modules)
      .filter((name) => !listed.has(name))
      .map((name) => `add ${name} to both lists of exports, or move it to src/internal`),
    ...Array.from(listed)
      .filter((name) => !modules.has(name))
      .map((name) => `publishConfig.exports has ${name}, which is not a file directly in src`)
  ]
}

/** The command bundles the libraries as devDependencies, which changesets leaves out of its changelog. */
const changesetProblems = globSync(".changeset/*.md", { cwd: root })
  .filter((file) => !/^["']@effect-raft\/cli["']:/m.test(readFileSync(path.join(root, file), "utf8")))
  .map((file) => `${file}: add "@effect-raft/cli", so that the command's changelog lists the change too`)

/** The figures that we try to keep small. A value and a type of the same name count once. */
const describeSize = (): string => {
  const read = (pattern: string) =>
    globSync(pattern, { cwd: root }).map((file) => readFileSync(path.join(root, file), "utf8"))
  const exported = /^export (?:(?:type )?\{([^}]*)\}|(?:const|class|interface|type) (\w+))/gm
  const names = read("packages/!(cli)/src/[A-Z]*.ts").flatMap((text) => [
    ...new Set(Array.from(text.matchAll(exported), ([, list, name]) => name ?? list!.split(",")).flat())
  ])
  const options = /interface RaftConfig \{[^]*?^\}/m.exec(read("packages/core/src/RaftConfig.ts")[0]!)![0]
  const lines = read("{packages,apps}/*/src/**/*.{ts,tsx}").join("").split("\n").length
  return `${names.length} public names, ${options.split("\n  readonly ").length - 1} node options, ${lines} lines in src`
}

const manifests = globSync("packages/!(cli)/package.json", { cwd: root }).toSorted()
const problems = (await Promise.all(manifests.map(lint))).flat().concat(changesetProblems)
for (const line of problems) console.log(line)
console.log(`${manifests.length} packages, ${problems.length} problems`)
console.log(describeSize())
process.exitCode = problems.length === 0 ? 0 : 1
