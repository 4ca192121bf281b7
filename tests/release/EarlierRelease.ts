/** The `effect-raft` command of an earlier release, as a bundle. */
import * as NodeChildProcess from "node:child_process"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"

const root = NodePath.resolve(import.meta.dirname, "../..")

const run = (directory: string, command: string, ...args: ReadonlyArray<string>): string =>
  NodeChildProcess.execFileSync(command, args, { cwd: directory, encoding: "utf8" })

/** The newest release; `undefined` before the first one. */
const newestTag = (): string | undefined =>
  run(root, "git", "tag", "--list", "v*", "--sort=-version:refname").split("\n").find(Boolean)

/**
 * The sources of a release, with the dependencies that are installed here. The links between the packages are
 * relative, so the copies lead to the sources of the release.
 */
const checkOut = (release: string, directory: string): string => {
  const flags = ["--quiet", "--shared", "--branch", release]
  run(root, "git", "-c", "advice.detachedHead=false", "clone", ...flags, root, directory)
  NodeFs.symlinkSync(NodePath.join(root, "node_modules"), NodePath.join(directory, "node_modules"))
  for (const parent of ["packages", "apps"])
    for (const name of NodeFs.readdirSync(NodePath.join(directory, parent))) {
      const modules = NodePath.join(parent, name, "node_modules")
      if (NodeFs.existsSync(NodePath.join(root, modules)))
        NodeFs.cpSync(NodePath.join(root, modules), NodePath.join(directory, modules), {
          recursive: true,
          verbatimSymlinks: true
        })
    }
  return directory
}

/**
 * Builds the command of the newest release in a new directory, and returns its path. Before the first release
 * it is that of the current sources.
 */
export const build = (directory: string): string => {
  const release = newestTag()
  const sources = release === undefined ? root : checkOut(release, NodePath.join(directory, "sources"))
  const bundle = NodePath.join(directory, "bundle")
  run(sources, process.execPath, "tools/build/bundle.ts", bundle)
  return NodePath.join(bundle, "effect-raft")
}
