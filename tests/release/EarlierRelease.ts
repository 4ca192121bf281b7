/**
 * Provides the last release as a checkout with its own dependencies. `upgrade.e2e.test.ts` runs it in one
 * cluster with this commit, and `declarations.api.test.ts` compares the two APIs.
 */
import * as NodeChildProcess from "node:child_process"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"

/** The root of this repository. */
export const root = NodePath.resolve(import.meta.dirname, "../..")

/**
 * The application that the upgrade test runs. Both releases get this commit's version of it, so that their
 * state machines match.
 */
const applicationFolder = "tests/release/upgrade"

/** Runs a program in `directory`, and returns its standard output. Throws if it fails. */
export const run = (directory: string, command: string, ...args: ReadonlyArray<string>): string => {
  const { error, status, stderr, stdout } = NodeChildProcess.spawnSync(command, args, {
    cwd: directory,
    encoding: "utf8"
  })
  if (error !== undefined) throw error
  // The compiler and pnpm print their errors to stdout.
  if (status !== 0)
    throw new Error(`${command} ${args.join(" ")} failed in ${directory}:\n${stdout}${stderr}`)
  return stdout
}

/** This commit counts as released, although it has no tag. It is the last release until there is a tag. */
const untaggedRelease = "31f6adde3"

/**
 * The tag or commit of the last release before this commit. A tag on this commit does not count: the release
 * workflow runs on the new tag, and would otherwise compare that release with itself.
 */
export const findLastRelease = (): string =>
  run(root, "git", "tag", "--list", "v*", "--merged=HEAD", "--no-contains=HEAD", "--sort=-version:refname")
    .split("\n")
    .find(Boolean) ?? untaggedRelease

/**
 * Checks out the last release into an empty directory, replaces its version of the application with this
 * commit's, and installs the dependencies in its lockfile.
 */
export const checkOut = (directory: string): void => {
  const release = findLastRelease()
  const hasRelease =
    NodeChildProcess.spawnSync("git", ["cat-file", "-e", release], { cwd: root }).status === 0
  if (!hasRelease)
    throw new Error(`This clone lacks the release ${release}. Fetch it with \`git fetch --unshallow --tags\``)
  run(root, "git", "clone", "--quiet", "--shared", "--no-checkout", root, directory)
  run(directory, "git", "switch", "--quiet", "--detach", release)
  NodeFs.cpSync(NodePath.join(root, applicationFolder), NodePath.join(directory, applicationFolder), {
    recursive: true
  })
  run(directory, "npx", "-y", "pnpm@12", "install", "--frozen-lockfile", "--prefer-offline")
}
