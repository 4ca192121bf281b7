import { expect, it } from "@effect/vitest"
import { readFileSync } from "node:fs"
import workspace from "../../package.json" with { type: "json" }
import template from "../../examples/shop/package.json" with { type: "json" }

it("the template of `init` installs the versions with which the repository checks it", () => {
  const lock = readFileSync(`${import.meta.dirname}/../../pnpm-lock.yaml`, "utf8")
  const pinned = Object.entries({ ...template.dependencies, ...template.devDependencies })
    .filter(([, version]) => version !== "*")
    .map(([name, version]) => `${name}@${version}`)
  expect(pinned).not.toEqual([])
  expect(pinned.filter((each) => !new RegExp(`^  '?${each}'?:`, "m").test(lock))).toEqual([])
})

it("the template's image has the exact version of Node on which the repository runs its tests", () =>
  expect(readFileSync(`${import.meta.dirname}/../../examples/shop/Dockerfile`, "utf8")).toContain(
    `FROM node:${workspace.optionalDependencies.node}-slim`
  ))
