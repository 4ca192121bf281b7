/**
 * Checks that `pnpm-lock.yaml` has the native binaries of our tools for macOS and Windows too.
 *
 * Such a tool has one optional package for each platform, and pnpm silently leaves an optional package out of
 * the lockfile if the registry does not have it. Everything then works on Linux, but the tool cannot run on
 * the other platform.
 */
import { readFileSync } from "node:fs"
import { expect, it } from "vitest"

const lockfile = readFileSync(new URL("../../../pnpm-lock.yaml", import.meta.url), "utf8")

/**
 * The locked packages for a platform, with `*` in place of the platform and its optional `-gnu` or `-msvc`,
 * so that we can compare platforms. For example, `@tool/binding-linux-x64-gnu@1.2.3` becomes
 * `@tool/binding-*@1.2.3`.
 */
const findPackages = (platform: string) => {
  // A package's key in the lockfile is indented by two spaces, and may be in quotes.
  const packageKey = new RegExp(`^  '?(\\S*)${platform}(?:-gnu|-msvc)?(@[\\d.]+)`, "gm")
  return Array.from(lockfile.matchAll(packageKey), ([, prefix, version]) => `${prefix}*${version}`)
}

it.each(["darwin-arm64", "win32-x64"])("each native package for Linux is also locked for %s", (platform) => {
  const linuxPackages = findPackages("linux-x64")
  // If the pattern no longer matched the lockfile's format, the comparison below would pass trivially.
  expect(linuxPackages).not.toEqual([])
  expect(findPackages(platform)).toEqual(expect.arrayContaining(linuxPackages))
})
