/**
 * `pnpm check:packages`: checks that each library is fit to be published. It needs the output of `tsc -b`.
 *
 * - publint finds nothing wrong with the library's tarball.
 * - The library exports exactly the files that are directly in `src`.
 * - It declares every package that it imports. Our other libraries are peers, and so are Effect's packages,
 *   of which it accepts only the minor release that we test.
 *
 * The script also checks the changesets, and prints a few figures about the size of the project. It exits
 * with 1 if it finds a problem.
 *
 * The _libraries_ are all packages but the CLI. The CLI is published as a bundle, which `packed.e2e.test.ts`
 * tests.
 */
import { globSync, readFileSync } from "node:fs"
import * as path from "node:path"
import { publint } from "publint"
import { formatMessage } from "publint/utils"

const root = path.resolve(import.meta.dirname, "../..")

/** The fields that we need of a `package.json`. */
interface Manifest {
  readonly version: string
  readonly dependencies?: Readonly<Record<string, string>>
  readonly peerDependencies?: Readonly<Record<string, string>>
  readonly publishConfig: { readonly exports: object }
}

const readManifest = (directory: string) =>
  JSON.parse(readFileSync(path.join(directory, "package.json"), "utf8")) as Manifest

/** Returns the contents of the files in `directory` that match the glob. */
const readFiles = (directory: string, glob: string): ReadonlyArray<string> =>
  globSync(glob, { cwd: directory }).map((file) => readFileSync(path.join(directory, file), "utf8"))

/** Returns a message for each problem of the library whose `package.json` is at `manifestPath`. */
const checkLibrary = async (manifestPath: string): Promise<ReadonlyArray<string>> => {
  const directory = path.join(root, path.dirname(manifestPath))
  const { messages, pkg } = await publint({ pkgDir: directory, pack: "pnpm", level: "warning" })
  const problems = [
    ...messages.map((message) => formatMessage(message, pkg) ?? message.code),
    ...exportProblems(directory),
    ...dependencyProblems(directory),
    ...readmeProblems(directory)
  ]
  return problems.map((problem) => `${manifestPath}: ${problem}`)
}

/**
 * Compares the published exports with the files directly in `src`. A manifest has two lists of exports:
 * `exports` for the workspace, and `publishConfig.exports`, which replaces it in the tarball.
 */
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

/** Whether a package name, with or without a version after it, is `effect` or one of `@effect/*`. */
const isEffectPackage = (name: string) => /^(effect(@|$)|@effect\/)/.test(name)

/**
 * The range that we require for all of Effect's packages: the minor release that the workspace has installed.
 * Those packages declare that they accept any later `effect`, but they load only with their own minor
 * release. So our ranges must keep them together.
 */
const effectRange = `~${readManifest(path.join(root, "node_modules/effect")).version}`

/**
 * Matches the name of the package in a static or dynamic import, such as `effect` in `from "effect/Effect"`.
 * It matches neither relative paths nor `node:` modules.
 */
const importedPackage = /(?<=^(?:import .*|\}) from "|import\(")(@[\w-]+\/)?\w[\w-]*(?=["/])/gm

/** Checks that the library declares each package that it uses, and declares it in the right way. */
const dependencyProblems = (directory: string): ReadonlyArray<string> => {
  const { dependencies = {}, peerDependencies = {} } = readManifest(directory)
  const declared = Object.keys({ ...dependencies, ...peerDependencies })
  const imported = readFiles(directory, "src/**/*.ts").flatMap((text) => text.match(importedPackage) ?? [])
  const used = [...new Set(["effect", ...imported, ...declared])]
  const isOnlyPeer = (name: string, range: string) =>
    !(name in dependencies) && peerDependencies[name] === range

  // In the workspace, an undeclared import works, because Node also finds the devDependencies of the root. It
  // would fail only for our users.
  const undeclared = used
    .filter((name) => !declared.includes(name))
    .map((name) => `src imports ${name}, which is neither a dependency nor a peer`)
  const wrongEffectPeers = used
    .filter((name) => isEffectPackage(name) && !isOnlyPeer(name, effectRange))
    .map((name) => `${name} must be a peer with the range ${effectRange}, and not a dependency`)
  // Our libraries must be peers of each other, because an ordinary dependency may be installed twice, and one
  // copy does not recognize the classes of the other.
  const wrongOwnPeers = used
    .filter((name) => name.startsWith("@effect-raft/") && !isOnlyPeer(name, "workspace:*"))
    .map((name) => `${name} must be a peer with the range workspace:*, and not a dependency`)
  return [...undeclared, ...wrongEffectPeers, ...wrongOwnPeers]
}

/** Checks that the `npm install` lines of the library's README give each of Effect's packages our range. */
const readmeProblems = (directory: string): ReadonlyArray<string> =>
  readFiles(directory, "README.md")
    .flatMap((text) => text.match(/^npm install .*/gm) ?? [])
    .flatMap((line) => line.split(" "))
    .filter((word) => isEffectPackage(word) && !word.endsWith(`@${effectRange}`))
    .map((word) => `README.md installs ${word}: name the range @${effectRange}`)

/**
 * Checks that each changeset names the CLI. The CLI bundles the libraries, so a change to one of them changes
 * it too. But they are only its devDependencies, whose changes the `changesets` tool leaves out of a
 * changelog.
 */
const changesetProblems = (): ReadonlyArray<string> =>
  globSync(".changeset/*.md", { cwd: root })
    .filter((file) => !/^["']@effect-raft\/cli["']:/m.test(readFileSync(path.join(root, file), "utf8")))
    .map((file) => `${file}: add "@effect-raft/cli", so that the command's changelog lists the change too`)

/** Returns the names that a module exports. A value and a type that are declared with one name count once. */
const exportedNames = (source: string): ReadonlyArray<string> => {
  // Captures either the list in `export { a, b }`, or the name in a declaration such as `export const a`.
  const exportStatement = /^export (?:(?:type )?\{([^}]*)\}|(?:const|class|interface|type) (\w+))/gm
  const names = Array.from(source.matchAll(exportStatement), ([, list, name]) => name ?? list!.split(","))
  return [...new Set(names.flat())]
}

/** Counts the fields of the interface `RaftConfig`. */
const countNodeOptions = (): number => {
  const source = readFileSync(path.join(root, "packages/core/src/RaftConfig.ts"), "utf8")
  const [declaration] = /interface RaftConfig \{[^]*?^\}/m.exec(source)!
  return declaration.split("\n  readonly ").length - 1
}

/** Returns a line with the figures that we try to keep small. They are only reported, and have no limit. */
const describeSize = (): string => {
  const publicNames = readFiles(root, "packages/!(cli)/src/[A-Z]*.ts").flatMap(exportedNames)
  const lineCount = readFiles(root, "{packages,apps}/*/src/**/*.{ts,tsx}").join("").split("\n").length
  return `${publicNames.length} public names, ${countNodeOptions()} node options, ${lineCount} lines in src`
}

const manifestPaths = globSync("packages/!(cli)/package.json", { cwd: root }).toSorted()
const problemsByLibrary = await Promise.all(manifestPaths.map(checkLibrary))
const problems = [...problemsByLibrary.flat(), ...changesetProblems()]
for (const problem of problems) console.log(problem)
console.log(`${manifestPaths.length} packages, ${problems.length} problems`)
console.log(describeSize())
process.exitCode = problems.length === 0 ? 0 : 1
