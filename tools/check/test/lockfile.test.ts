/** pnpm silently leaves an optional package out of the lockfile if the registry does not have it. */
import { readFileSync } from "node:fs"
import { expect, it } from "vitest"

it.each(["darwin-arm64", "win32-x64"])("each native package for Linux is also locked for %s", (system) => {
  const lockfile = readFileSync(new URL("../../../pnpm-lock.yaml", import.meta.url), "utf8")
  const findPackages = (platform: string) =>
    Array.from(
      lockfile.matchAll(new RegExp(`^  '?(\\S*)${platform}(?:-gnu|-msvc)?(@[\\d.]+)`, "gm")),
      ([, name, version]) => `${name}*${version}`
    )
  expect(findPackages("linux-x64")).not.toEqual([])
  expect(findPackages(system)).toEqual(expect.arrayContaining(findPackages("linux-x64")))
})
